# Three replicas of one broker set, and three nameservers with a controller in each. See docs/INSTALL.md.
#
#              from this host                                 from containers in this network
#   remoting   127.0.0.1:8080                                 proxy:8080
#   gRPC       127.0.0.1:8081                                 proxy:8081
#   tools      127.0.0.1:9876;127.0.0.1:9866;127.0.0.1:9856   namesrv0:9876;namesrv1:9876;namesrv2:9876
#   console    http://127.0.0.1:9876/
#
# The servers trust this network, and so ask nobody for a password. That is why only 127.0.0.1 has their ports.
# BATON_NETWORK has the first three numbers of the containers' addresses. Docker gives no other project the default.
name: baton

x-server: &server
  image: ${BATON_IMAGE:-baton:0.1.0}
  restart: unless-stopped
  read_only: true
  cap_drop: [ALL]
  stop_grace_period: 60s
  environment:
    NAMESRV_ADDR: namesrv0:9876;namesrv1:9876;namesrv2:9876
    BATON_LOG_FILE: ""

x-check: &check
  interval: 5s
  start_period: 60s

x-namesrv: &namesrv
  <<: *server
  entrypoint:
    - mqnamesrv
    - rocketmqHome=/home/rocketmq/store
    - enableControllerInNamesrv=true
    - controllerDLegerGroup=baton
    - controllerDLegerPeers=n0-namesrv0:9878;n1-namesrv1:9878;n2-namesrv2:9878
    - controllerStorePath=/home/rocketmq/store/controller
  healthcheck:
    <<: *check
    test: [CMD, baton, health, "http://127.0.0.1:9876/health/in-sync"]

x-broker: &broker
  <<: *server
  depends_on: [namesrv0, namesrv1, namesrv2]
  entrypoint:
    - mqbroker
    - brokerName=broker-a
    - enableControllerMode=true
    - controllerAddr=namesrv0:9878;namesrv1:9878;namesrv2:9878
  healthcheck:
    <<: *check
    test: [CMD, baton, health, "http://127.0.0.1:10911/health/in-sync"]

services:
  namesrv0:
    <<: *namesrv
    command: [controllerDLegerSelfId=n0]
    ports: ["127.0.0.1:9876:9876"]
    volumes: ["namesrv0:/home/rocketmq/store"]
  namesrv1:
    <<: *namesrv
    command: [controllerDLegerSelfId=n1]
    ports: ["127.0.0.1:9866:9876"]
    volumes: ["namesrv1:/home/rocketmq/store"]
  namesrv2:
    <<: *namesrv
    command: [controllerDLegerSelfId=n2]
    ports: ["127.0.0.1:9856:9876"]
    volumes: ["namesrv2:/home/rocketmq/store"]
  # Containers are told a broker's name, and all other clients its published port.
  broker0:
    <<: *broker
    command: ["brokerAddressByNetwork=${BATON_NETWORK:-172.16.76}.128/25=broker0;0.0.0.0/0=127.0.0.1:10911"]
    ports: ["127.0.0.1:10911:10911"]
    volumes: ["broker0:/home/rocketmq/store"]
  broker1:
    <<: *broker
    command: ["brokerAddressByNetwork=${BATON_NETWORK:-172.16.76}.128/25=broker1;0.0.0.0/0=127.0.0.1:10921"]
    ports: ["127.0.0.1:10921:10911"]
    volumes: ["broker1:/home/rocketmq/store"]
  broker2:
    <<: *broker
    command: ["brokerAddressByNetwork=${BATON_NETWORK:-172.16.76}.128/25=broker2;0.0.0.0/0=127.0.0.1:10931"]
    ports: ["127.0.0.1:10931:10911"]
    volumes: ["broker2:/home/rocketmq/store"]
  proxy:
    <<: *server
    command: [mqproxy, "remotingAccessAddr=${BATON_NETWORK:-172.16.76}.128/25=proxy;127.0.0.1"]
    ports: ["127.0.0.1:8080:8080", "127.0.0.1:8081:8081"]
    healthcheck:
      <<: *check
      test: [CMD, baton, health, "http://127.0.0.1:8081/health/ready"]

networks:
  default:
    ipam:
      # Clients of published ports come from the gateway, which is therefore outside of the containers' range.
      config:
        - subnet: ${BATON_NETWORK:-172.16.76}.0/24
          gateway: ${BATON_NETWORK:-172.16.76}.1
          ip_range: ${BATON_NETWORK:-172.16.76}.128/25

volumes:
  namesrv0:
  namesrv1:
  namesrv2:
  broker0:
  broker1:
  broker2:
