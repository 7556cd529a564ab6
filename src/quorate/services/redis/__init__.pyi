# Type checkers cannot follow `quorate.former_places`, which forwards this old name.
from quorate.redis.engine import *  # noqa: F403
