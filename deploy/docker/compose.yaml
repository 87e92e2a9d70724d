# Three masters and three workers on one machine, to try a cluster:
#   docker compose -f deploy/docker/compose.yaml up --detach
#   docker compose -f deploy/docker/compose.yaml exec worker-1 psdb --masters worker-1:50050 status
# gRPC clients on this machine use 127.0.0.1:50050. The shell and Rust clients connect to every node
# by its name, so they run inside of the network, as above.
x-node: &node
  image: psdb
  # Only master-1 builds the image: several builds of one name would conflict.
  pull_policy: never
  restart: on-failure
  stop_grace_period: 10s
  ulimits: { nofile: 65536 }

x-listen: &listen
  PSDB_LISTEN: 0.0.0.0:50050
  PSDB_PEER_LISTEN: 0.0.0.0:50060
  PSDB_METRICS_LISTEN: 0.0.0.0:9100

x-master: &master
  <<: *listen
  PSDB_PEERS: m1=master-1:50060,m2=master-2:50060,m3=master-3:50060

x-worker: &worker
  <<: *listen
  PSDB_MASTER_PEERS: master-1:50060,master-2:50060,master-3:50060

services:
  master-1:
    <<: *node
    build: { context: ../.., dockerfile: deploy/docker/Dockerfile }
    command: [master]
    environment: { <<: *master, PSDB_NODE_ID: m1, PSDB_ADVERTISE: "master-1:50050", PSDB_PEER_ADVERTISE: "master-1:50060" }
    volumes: ["master-1:/var/lib/psdb"]
  master-2:
    <<: *node
    command: [master]
    environment: { <<: *master, PSDB_NODE_ID: m2, PSDB_ADVERTISE: "master-2:50050", PSDB_PEER_ADVERTISE: "master-2:50060" }
    volumes: ["master-2:/var/lib/psdb"]
  master-3:
    <<: *node
    command: [master]
    environment: { <<: *master, PSDB_NODE_ID: m3, PSDB_ADVERTISE: "master-3:50050", PSDB_PEER_ADVERTISE: "master-3:50060" }
    volumes: ["master-3:/var/lib/psdb"]
  worker-1:
    <<: *node
    command: [worker]
    ports: ["127.0.0.1:50050:50050"]
    environment: { <<: *worker, PSDB_NODE_ID: w1, PSDB_ADVERTISE: "worker-1:50050", PSDB_PEER_ADVERTISE: "worker-1:50060" }
    volumes: ["worker-1:/var/lib/psdb"]
  worker-2:
    <<: *node
    command: [worker]
    environment: { <<: *worker, PSDB_NODE_ID: w2, PSDB_ADVERTISE: "worker-2:50050", PSDB_PEER_ADVERTISE: "worker-2:50060" }
    volumes: ["worker-2:/var/lib/psdb"]
  worker-3:
    <<: *node
    command: [worker]
    environment: { <<: *worker, PSDB_NODE_ID: w3, PSDB_ADVERTISE: "worker-3:50050", PSDB_PEER_ADVERTISE: "worker-3:50060" }
    volumes: ["worker-3:/var/lib/psdb"]

volumes: { master-1: , master-2: , master-3: , worker-1: , worker-2: , worker-3: }
