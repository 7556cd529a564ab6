"""Fields for much data: `quorate.Map` and `quorate.Log` are a `dict` and a `list` that store each entry by itself.

    @quorate.replicated
    class Shop:
        prices: quorate.Map[str, int] = quorate.Map()

An ordinary `dict` in a field is written as a whole after each call that changed the object. A `Map` writes only the
entries that changed, so it may have a million of them.
"""

from quorate.objects.containers.cursors import Cursor as Cursor
from quorate.objects.containers.index import Index as Index
from quorate.objects.containers.index import IndexView as IndexView
from quorate.objects.containers.log import Log as Log
from quorate.objects.containers.map import Map as Map
from quorate.objects.containers.map import has_index as has_index
from quorate.objects.containers.sorted_map import SortedMap as SortedMap
