services:
  limited:
    image: praxis.test/box:1
    user: "1234:5678"
    group_add: [44]
    working_dir: /var
    read_only: true
    cap_add: [NET_ADMIN]
    cap_drop: [MKNOD]
    security_opt: ["no-new-privileges:true"]
    devices: ["/dev/zero:/dev/nought"]
    sysctls: {net.core.somaxconn: 777}
    ulimits:
      nofile: {soft: 500, hard: 600}
      core: 0
    mem_limit: 64m
    mem_reservation: 32m
    memswap_limit: -1
    cpus: 1
    cpu_shares: 512
    cpuset: "0"
    oom_score_adj: 500
    ipc: shareable
