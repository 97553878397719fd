image: docker.io/oliver006/redis_exporter:v1.80.0
