"""The Redis service: its engine, its gateway, the RDB format, import and export, and its workloads for the
laboratory."""

from typing import Final

from quorate.services.registry import PASSWORD_FILE, Description, Gateway, lazy

DESCRIPTION: Final = Description(
    service="quorate.redis.engine:RedisService",
    gateway=Gateway(
        protocol="Redis",
        command="quorate.cli.gateway:redis",
        port=6379,
        option="--redis",
        secret_file=PASSWORD_FILE,
        examples=lazy("quorate.redis.tools:examples"),
    ),
    encode=lazy("quorate.redis.tools:redis_operation"),
    show_operation=lazy("quorate.redis.tools:show_operation"),
    for_people=lazy("quorate.redis.text:format_replies"),
    for_programs=lazy("quorate.redis.text:raw_replies"),
    is_error=lazy("quorate.redis.text:is_error"),
    load=lazy("quorate.redis.tools:load"),
    count_keys=lazy("quorate.redis.tools:count_keys"),
    sample_operation=lazy("quorate.redis.lab.samples:sample_operation"),
    dialect=lazy("quorate.redis.lab.dialect:RedisStrings"),
    callers=lazy("quorate.redis.lab.callers:callers_of_redis"),
    endless_calls=lazy("quorate.redis.lab.endless_scripts:EndlessScripts"),
    checks_prefixes=True,
    read_denials=lazy("quorate.redis.engine.script_access:read_denials"),
)
