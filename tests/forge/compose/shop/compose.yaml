x-box: &box
  image: praxis.test/box:1
  logging: {driver: json-file}

services:
  my_db:
    build:
      context: .
      args: {WORD: "{{ built }}"}
    container_name: ${COMPOSE_PROJECT_NAME}.database
    hostname: primary
    domainname: shop.test
    networks:
      default: {aliases: [store], ipv4_address: 10.247.0.2}
    volumes:
      - db_data:/data
      - ./made/by/engine:/app:z
      - /app/modules
      - {type: tmpfs, target: /memory, tmpfs: {size: 1m}}
    tmpfs: /scratch:size=2m
    shm_size: 32m
    stop_signal: SIGINT
    stop_grace_period: 1m30s
    restart: on-failure:4
    init: true
    secrets:
      - from_file
      - {source: from_variable, target: token, uid: "7", mode: 0440}
    configs: [inline]

  migrate:
    <<: *box
    command: sh -c 'echo migrated >>/data/log'
    volumes: [db_data:/data]
    depends_on:
      my_db: {condition: service_healthy}

  web:
    extends: {file: base.yaml, service: limited}
    entrypoint: [sh, -c]
    command: ["httpd -p 8000 -h /etc && exec serve", "{{ .Name }} $$HOME $${env:X}"]
    env_file: web.env
    environment:
      discovery.type: single
      PASSWORD: ${DB_PASSWORD}
      TEXT: "{{{ a }} $$5 $$$$ $${B} \"é\"\nsecond line"
      EMPTY: ""
      NOT_SET:
    labels: {rule: "Host(`{{ .Name }}`)"}
    ports: ["127.0.0.1::8000"]
    expose: [9000]
    links: ["my_db:linked"]
    extra_hosts: ["far.test:10.247.0.99"]
    dns: 10.247.0.1
    dns_search: search.test
    dns_opt: ["ndots:0"]
    volumes: ["db_data:/data:ro"]
    healthcheck:
      test: test "{{ x }}" && test -n "$$PASSWORD"
      interval: 500ms
    depends_on:
      migrate: {condition: service_completed_successfully}

  worker:
    <<: *box
    depends_on: [my_db]
    tty: true
    stdin_open: true
    deploy:
      replicas: 2
      restart_policy: {condition: any}
      resources:
        limits: {cpus: "0.5", memory: 48M, pids: 64}

  debug:
    <<: *box
    profiles: [debug]

networks:
  default:
    ipam:
      config: [{subnet: 10.247.0.0/24}]
volumes:
  db_data:
secrets:
  from_file: {file: web.env}
  from_variable: {environment: DB_PASSWORD}
configs:
  inline: {content: "listen {{ port }} $$host"}
