# Scrapes the replicas and the gateway of `quorate up --metrics 127.0.0.1:9710`. For other machines, change the targets.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - alerts.yml

scrape_configs:
  - job_name: quorate # the alert QuorateDown looks for jobs whose names begin so
    static_configs:
      - targets: ["127.0.0.1:9710", "127.0.0.1:9711", "127.0.0.1:9712", "127.0.0.1:9713", "127.0.0.1:9714"]
