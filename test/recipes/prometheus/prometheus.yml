global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - kinetis-queue.rules.yml

scrape_configs:
  - job_name: shop-web
    static_configs:
      - targets: ['127.0.0.1:9464']
  - job_name: shop-worker
    static_configs:
      - targets: ['127.0.0.1:9465']
