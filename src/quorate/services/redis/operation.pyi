# Type checkers cannot follow `quorate.former_places`, which forwards this old name.
from quorate.redis.engine.operation import *  # noqa: F403
