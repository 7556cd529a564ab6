"""The programs of `make applications`, with their versions: the only place that names them."""

from __future__ import annotations

from typing import Final, NamedTuple


class Program(NamedTuple):
    """A program that applications use Redis with, and a script beside this file that uses it."""

    name: str
    package: str
    version: str
    script: str
    tried: str
    backlog: str | None = None
    """A script that has it work off many jobs, for `--backlog`."""


PROGRAMS: Final = (
    Program(
        "Celery",
        "celery",
        "5.7.0",
        "python/celery_tasks.py",
        "a worker, results, a chord, `control.ping`",
        "python/celery_backlog.py",
    ),
    Program("RQ", "rq", "3.1.0", "python/rq_jobs.py", "a worker, jobs and their results"),
    Program(
        "BullMQ", "bullmq", "6.7.12", "node/bullmq_jobs.js", "a worker, delayed jobs, events", "node/bullmq_backlog.js"
    ),
    Program("Bull", "bull", "4.16.5", "node/bull_jobs.js", "a worker, delayed jobs and their results"),
    Program("Flask-Limiter", "Flask-Limiter", "4.1.1", "python/flask_limits.py", "its three strategies"),
    Program("django-redis", "django-redis", "7.0.0", "python/django_cache.py", "`incr` and `lock`"),
    Program("redis-py", "redis", "8.2.1", "python/redis_lock.py", "`lock` and `register_script`"),
    Program("redis-py-cache", "redis", "8.2.1", "python/redis_cache.py", "its cache, with fields that expire"),
    Program("Jedis", "redis.clients:jedis", "8.0.0", "java/JedisCache.java", "its cache, with fields that expire"),
    Program("ioredis", "ioredis", "6.2.0", "node/ioredis_commands.js", "`defineCommand`, also in a pipeline"),
    Program(
        "go-redis", "github.com/redis/go-redis/v9", "9.24.1", "go/go_redis.go", "scripts, also one that frees a lock"
    ),
    Program("Sidekiq", "sidekiq", "6.4.1", "ruby/sidekiq_jobs.rb", "a worker, delayed jobs"),
    Program("rate-limiter-flexible", "rate-limiter-flexible", "11.6.2", "node/rate_limits.js", "a limit for a client"),
    Program("node-redis", "redis", "6.4.0", "node/node_redis.js", "scripts, transactions, publish and subscribe"),
)
