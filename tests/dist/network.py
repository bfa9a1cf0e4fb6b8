"""What an engine gives its containers: a bridge, a name server, and published ports."""

import socket
import struct
from contextlib import suppress
from ipaddress import IPv4Network
from socketserver import BaseServer, ThreadingTCPServer, UDPServer
from threading import Lock, Thread
from typing import Any

from harness import IsolatedTest, run

ThreadingTCPServer.allow_reuse_address = ThreadingTCPServer.daemon_threads = True


class Network:
    def __init__(self, test: IsolatedTest, gateway: str = "10.88.0.1", ip_range: str = "10.88.0.128/25") -> None:
        self.test, self.gateway = test, gateway
        self.names: dict[str, list[str]] = {}
        self._unused, self._lock = iter(IPv4Network(ip_range).hosts()), Lock()
        # Without an address of its own a bridge takes that of a port, which may leave.
        ip("link add name bridge0 address 02:00:00:00:00:01 up type bridge", f"address add {gateway}/24 dev bridge0")
        test.addCleanup(ip, "link delete bridge0")
        self._serve(UDPServer((gateway, 53), self._resolve))

    def add_host(self) -> str:
        """Returns an address that no host has had. It is also the name of the host's namespace."""
        with self._lock:
            host = str(next(self._unused))
            ip(f"netns add {host}", f"link add name {host} up master bridge0 type veth peer name eth0 netns {host}")
        self.test.addCleanup(ip, f"link delete {host}", f"netns delete {host}")
        inside = (
            f"link set lo up\nlink set eth0 up\naddress add {host}/24 dev eth0\nroute add default via {self.gateway}"
        )
        run("ip", "-netns", host, "-batch", "-", input=inside)
        return host

    def unplug(self, host: str) -> None:
        """From now on the address is silent, and does not even refuse connections."""
        ip(f"link set {host} down")

    def publish(self, host: str, port: int, published: int = 0) -> int:
        """Relays a port of 127.0.0.1 as Docker's proxy does, so that its clients come from the gateway."""

        def relay(client: socket.socket, *_: object) -> Any:
            with suppress(OSError), socket.create_connection((host, port)) as server:
                Thread(target=copy, args=(client, server), daemon=True).start()
                copy(server, client)

        listener = ThreadingTCPServer(("127.0.0.1", published), relay)
        self._serve(listener)
        return listener.server_address[1]

    def _serve(self, server: BaseServer) -> None:
        Thread(target=server.serve_forever, args=(0.1,), daemon=True).start()
        self.test.addCleanup(server.server_close)
        self.test.addCleanup(server.shutdown)

    def _resolve(self, request: tuple[bytes, socket.socket], client: tuple[str, int], _: object) -> Any:
        """Answers a query for A records (RFC 1035, section 4.1)."""
        (query, server), at, labels = request, 12, []
        while length := query[at]:
            labels.append(query[at + 1 : at + 1 + length].decode())
            at += 1 + length
        known = self.names.get(".".join(labels), [])
        hosts = known if query[at + 1 : at + 3] == b"\0\1" else []
        header = query[:2] + struct.pack("!5H", 0x8580 if known else 0x8583, 1, len(hosts), 0, 0)
        records = [struct.pack("!3HIH", 0xC00C, 1, 1, 0, 4) + socket.inet_aton(it) for it in hosts]
        server.sendto(b"".join([header, query[12 : at + 5], *records]), client)


def ip(*commands: str) -> None:
    run("ip", "-batch", "-", input="\n".join(commands))


def copy(source: socket.socket, sink: socket.socket) -> None:
    with suppress(OSError):
        while data := source.recv(65536):
            sink.sendall(data)
        sink.shutdown(socket.SHUT_WR)
