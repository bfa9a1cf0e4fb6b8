"""Tests orders.py against a server of its own (docs/TESTING.md). `baton` has to be on the PATH.

python -m unittest test_orders
"""

import json
import subprocess
import sys
import unittest
from pathlib import Path


class OrdersTest(unittest.TestCase):
    def setUp(self) -> None:
        server = self.enterContext(subprocess.Popen(["baton", "dev", "--port", "0"], stdout=subprocess.PIPE))
        self.addCleanup(server.terminate)
        assert server.stdout
        self.endpoint = json.loads(server.stdout.readline())["grpc"]

    def test_an_order_arrives(self) -> None:
        application = [sys.executable, str(Path(__file__).with_name("orders.py")), self.endpoint]
        self.assertIn("received one tea", subprocess.check_output(application, text=True, timeout=60))
