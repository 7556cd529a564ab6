"""What generated methods do, by the name of the method of `dict` or `list` that it tries.

    $c  the field            $k  a key        $v  a value      $d  a dict or a list of them
    $o  the same field of another object      $i  an index     $s  a slice
    $change(x)  changes x in place

A line that begins with `?` is an expression that changes nothing, and one with `!` is one that may. Their values are
returned. `~` marks those that compare values.
"""

OF_BOTH = {
    "__len__": ["?len($c)", "?bool($c)"],
    "__eq__": ["~?$c == $d", "~?$d == $c", "~?$c == $o", "~?$c == $c.copy()", "?$c == 5", "~?$c == deepcopy($c)"],
    "__ne__": ["~?$c != $d", "~?$d != $c", "?$c != None"],
    "__repr__": ["?repr($c) == repr($c.copy()) or 'memory at' in repr($c)"],
    "__str__": ["?str($c)[0]"],
    "__format__": ["?f'{$c}'[0]"],
    "__hash__": ["?hash($c)"],
    "__reduce__": ["?copy($c)", "?deepcopy($c)", "?$c"],
    "clear": ["!$c.clear()"],
    "copy": ["?$c.copy()", "!$c.copy().clear()"],
    "__init__": [
        "$c = $d",
        "$c = type($c)($d)",
        "$c = $c.copy()",
        "$c = $c",
        "$c = deepcopy($o)",
        "$c, $o = $o, $c",
        "before = $c\n$c = $d\nout.append(before)",
    ],
}

OF_DICT = OF_BOTH | {
    "__getitem__": ["?$c[$k]", "$change($c[$k])", "?$c[[]]", "for key in $c:\n    $change($c[key])"],
    "__setitem__": [
        "$c[$k] = $v",
        "$c[$k] = $v\n$c[$k] = $v",
        "value = $c[$k] = $v\n$change(value)",
        "$c[$k] = $c.pop($k)",
        "$o[$k] = $c.pop($k)",
        "first, second = $k, $k\n$c[first], $c[second] = $c[second], $c[first]",
        "$c[$k] = $c[$k]",
    ],
    "__delitem__": ["del $c[$k]", "key = $k\nvalue = $c[key]\ndel $c[key]\n$change(value)\nout.append(value)"],
    "__contains__": ["?$k in $c", "?None in $c", "?{} in $c"],
    "__iter__": [
        "?list($c)",
        "?[*$c, {**$c}, dict($c)]",
        "?next(iter($c), None)",
        "for key in $c:\n    del $c[key]",
        "for key in $c:\n    $c[$k] = $v",
        "for key in $c:\n    $c[key] = deepcopy($v)",
        "for key in list($c):\n    del $c[key]",
        "keys = iter($c)\n$c[$k] = $v\nout.append(list(keys))",
    ],
    "__reversed__": ["?list(reversed($c))", "for key in reversed($c):\n    $c.pop(key)"],
    "__or__": ["?$c | $d", "?$c | $o", "?$c | [1]", "$c = $c | $d"],
    "__ror__": ["?$d | $c", "?[1] | $c"],
    "__ior__": ["$c |= $d", "$c |= [($k, $v)]", "$c |= $c"],
    **{f"__{name}__": [f"?$c {sign} $d"] for name, sign in {"lt": "<", "le": "<=", "gt": ">", "ge": ">="}.items()},
    "fromkeys": ["?$c.fromkeys([$k, $k])", "?$c.fromkeys($c, $v)"],
    "get": ["?$c.get($k)", "?$c.get($k, 5)", "$change($c.get($k, $v))"],
    "pop": ["!$c.pop($k)", "!$c.pop($k, None)"],
    "popitem": ["!$c.popitem()"],
    "setdefault": ["!$c.setdefault($k, $v)", "$change($c.setdefault($k, $v))"],
    "update": ["!$c.update($d)", "!$c.update([($k, $v), ($k, $v)])", "!$c.update($c)", "$c.update([($k, $v), ()])"],
    "keys": [
        "?list($c.keys())",
        "?list(reversed($c.keys()))",
        "?[$k in $c.keys(), len($c.keys()), $c.keys().isdisjoint([$k])]",
        "?[len($c.keys() & {$k}), $c.keys() - {$k}, len($c.keys() | [$k]), len({$k} ^ $c.keys())]",
        "?[$c.keys() == $o.keys(), $c.keys() <= $d.keys(), $d.keys() < $c.keys(), $c.keys() == set($c)]",
        "?dict($c.keys().mapping)",
        "view = $c.keys()\n$c[$k] = $v\nout.append(list(view))",
    ],
    "values": [
        "?list($c.values())",
        "?list(reversed($c.values()))",
        "~?$v in $c.values()",
        "for value in $c.values():\n    $change(value)",
    ],
    "items": [
        "?list($c.items())",
        "?list(reversed($c.items()))",
        "~?[($k, $v) in $c.items(), 5 in $c.items(), $c.items() == $d.items()]",
        "~?[list(item) in $c.items() for item in $c.items()]",
        "for key, value in $c.items():\n    $change(value)",
        "for key, value in $c.items():\n    $c.clear()",
    ],
}

OF_LIST = OF_BOTH | {
    "__getitem__": ["?$c[$i]", "?$c[$s]", "?$c['a']", "$change($c[$i])", "for value in $c[$s]:\n    $change(value)"],
    "__setitem__": [
        "$c[$i] = $v",
        "$c[$s] = $d",
        "$c[$s] = iter($d)",
        "$c[:] = $c",
        "$c[::-1] = $c",
        "$c[$s] = 5",
        "$c[0], $c[-1] = $c[-1], $c[0]",
    ],
    "__delitem__": ["del $c[$i]", "del $c[$s]", "value = $c[-1]\ndel $c[0]\n$change(value)"],
    "__contains__": ["~?$v in $c", "?[value in $c for value in $c]"],
    "__iter__": [
        "?list($c)",
        "first, *rest = $c\nout.append(rest)",
        "for value in $c:\n    $change(value)",
        "for value in $c:\n    out.append($c.pop(0))",
        "~for value in $c:\n    $c.remove(value)",
        "for value in $c:\n    out.append(value)\n    if len($c) < 4:\n        $c.append(deepcopy($v))",
    ],
    "__reversed__": [
        "?list(reversed($c))",
        "for value in reversed($c):\n    out.append(value)\n    del $c[-2:]",
        "values = reversed($c)\n$c.append($v)\nout.append(list(values))",
    ],
    "__add__": ["?$c + $d", "?[*$d, *$c]", "?$c + $o", "?$c + (1,)", "$c = $c + $d"],
    "__iadd__": [
        "$c += $d",
        "$c += tuple($d)",
        "$c += deepcopy($c)",
        "values = same = $d\nvalues += $c\nout.append(same)",
    ],
    "__mul__": ["?$c * $i", "?$c * 1.5"],
    "__rmul__": ["?$i * $c"],
    "__imul__": ["$c *= $i"],
    **{
        f"__{name}__": [f"~?$c {sign} $d", f"~?$d {sign} $c", f"~?$c {sign} $o"]
        for name, sign in {"lt": "<", "le": "<=", "gt": ">", "ge": ">="}.items()
    },
    "append": ["!$c.append($v)", "value = $v\n$c.append(value)\n$change(value)", "$o.append($c.pop())"],
    "extend": ["!$c.extend($d)", "!$c.extend($c)", "$c.extend([$v][number] for number in range(2))"],
    "insert": ["!$c.insert($i, $v)", "$c.insert(None, $v)"],
    "count": ["~?$c.count($v)"],
    "index": ["~?$c.index($v)", "~?$c.index($v, $i)", "~?$c.index($v, $i, $i)"],
    "pop": ["!$c.pop()", "!$c.pop($i)", "!$c.pop('a')"],
    "remove": ["~!$c.remove($v)"],
    "reverse": ["!$c.reverse()"],
    "sort": ["~!$c.sort()", "~!$c.sort(reverse=True)", "!$c.sort(key=lambda value: type(value) is int)"],
}

OF_FIELD = {
    "read": ["?$c", "?[$c, $c]", "~?$c == $v", "?$v"],
    "write": ["$c = $v", "$c = $v\nout.append($c)", "$c = deepcopy($o)", "$c, $o = $o, $c"],
    "change": ["$change($c)", "$change($o)", "value = $c = $v\n$change(value)"],
}

RAISES = [
    "raise ValueError('no', $v)",
    "raise KeyError($v)",
    "raise Short($v, $v)",
    "raise NoAccount($v)",
    "raise Refused(reason=$v)",
    "raise StopIteration($v)",
    "raise ExceptionGroup('both', [ValueError($v), Short(1, 2)])",
    r"b'\xff'.decode()",
]
