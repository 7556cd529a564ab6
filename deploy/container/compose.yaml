# Four replicas and a Redis gateway on one machine, to try Quorate: docker compose up --build
# Only the gateway's port is published, on 127.0.0.1.
name: quorate

x-member: &member
  image: quorate
  pull_policy: never
  restart: unless-stopped
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  ulimits: {nofile: 65536}
  stop_grace_period: 30s
  depends_on:
    init: {condition: service_completed_successfully}
  healthcheck:
    test: [CMD, python, -c, "import urllib.request; urllib.request.urlopen('http://127.0.0.1:9710/readyz', timeout=4)"]
    interval: 10s
    timeout: 5s

x-replica: &replica
  <<: *member
  command: [replica, /data, --log-format, json, --metrics, "0.0.0.0:9710", --idle-after-leaving]

services:
  # Makes the cluster once, and gives each member only its own folder. It never fills a volume a second time:
  # a replica that has lost its volume needs `quorate recover`.
  init:
    image: quorate
    build: {context: ../.., dockerfile: deploy/container/Containerfile}
    user: root
    network_mode: none
    entrypoint: [sh, -ec]
    command:
      - |
        [ -e /cluster/copied ] || [ -d /cluster/shop ] || quorate init /cluster/shop --host replica-0 --host replica-1 --host replica-2 --host replica-3
        if [ ! -s /members/application/redis.password ]; then
          cp -a /cluster/shop/application/. /members/application
          (umask 077; od -An -N16 -tx1 /dev/urandom | tr -d ' ' > /members/application/redis.password)
        fi
        chown -R 10001:10001 /members/application
        [ -e /cluster/copied ] && exit
        for member in client replica-0 replica-1 replica-2 replica-3; do
          cp -a /cluster/shop/$$member/. /members/$$member
          chown -R 10001:10001 /members/$$member
        done
        sync
        touch /cluster/copied
    volumes:
      - cluster:/cluster
      - application:/members/application
      - client:/members/client
      - replica-0:/members/replica-0
      - replica-1:/members/replica-1
      - replica-2:/members/replica-2
      - replica-3:/members/replica-3

  replica-0: {<<: *replica, volumes: ["replica-0:/data"]}
  replica-1: {<<: *replica, volumes: ["replica-1:/data"]}
  replica-2: {<<: *replica, volumes: ["replica-2:/data"]}
  replica-3: {<<: *replica, volumes: ["replica-3:/data"]}

  # It does without TLS because its traffic stays on this machine.
  gateway:
    <<: *member
    command: [gateway, redis, /data, --listen, "0.0.0.0:6379", --allow-plaintext, --metrics, "0.0.0.0:9710", --wait, "60"]
    ports: ["127.0.0.1:6379:6379"]
    volumes: ["application:/data"]

  # An administrator's commands: docker compose run --rm admin doctor /data
  admin:
    <<: *member
    profiles: [admin]
    restart: "no"
    healthcheck: {disable: true}
    volumes: ["client:/data"]

volumes:
  cluster:
  application:
  client:
  replica-0:
  replica-1:
  replica-2:
  replica-3:
