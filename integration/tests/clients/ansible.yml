- name: Deploy
  hosts: localhost
  gather_facts: false
  tasks:
    - community.docker.docker_swarm:
        advertise_addr: "{{ node }}"
        task_history_retention_limit: 3
      register: cluster
    - community.docker.docker_swarm:
        docker_host: unix://{{ lab }}/n2.sock
        state: join
        remote_addrs: ["{{ node }}:2377"]
        join_token: "{{ cluster.swarm_facts.JoinTokens.Worker }}"
    - community.docker.docker_network:
        name: back
        driver: overlay
        attachable: true
        ipam_config: [{subnet: 10.20.0.0/24}]
        labels: {tier: back}
    - community.docker.docker_secret: {name: key, data: sesame}
    - community.docker.docker_config: {name: page, data: from a config}
    - community.docker.docker_volume: {name: data, labels: {tier: back}}
    - community.docker.docker_node: {hostname: n1, labels: {disk: ssd}}
    - community.docker.docker_swarm_service:
        name: web
        image: web:1
        replicas: 2
        env: {V: "1"}
        labels: {tier: front}
        networks: [{name: back, aliases: [www]}]
        publish: [{published_port: 8080, target_port: 8080}]
        mounts: [{type: volume, source: data, target: /data}]
        secrets: [{secret_name: key}]
        configs: [{config_name: page, filename: /www/index.html}]
        placement: {preferences: [{spread: node.labels.disk}], constraints: [node.platform.os == linux]}
        limits: {cpus: 0.5, memory: 64M}
        restart_config: {condition: on-failure, delay: 1s, max_attempts: 3}
        update_config: {parallelism: 2, delay: 1s, order: start-first, failure_action: rollback}
        healthcheck: {test: [CMD, "true"], interval: 3s}
        stop_signal: SIGKILL
    - community.docker.docker_container:
        name: single
        image: web:1
        pull: never
        env: {V: "1"}
        networks: [{name: back, aliases: [one]}]
        published_ports: ["8081:8080"]
        volumes: ["data:/data"]
        restart_policy: unless-stopped
        memory: 64M
        cap_drop: [NET_RAW]
        ulimits: ["nofile:512:1024"]
        etc_hosts: {db: 10.20.1.1}
        stop_signal: SIGKILL
