"""Source for tests of changed classes."""

from support.objects.migrations import HEAD


def head(definitions):
    first, _, rest = HEAD.partition("@quorate.replicated")
    return f"{first}from collections import OrderedDict\n{definitions}\n@quorate.replicated{rest}"
