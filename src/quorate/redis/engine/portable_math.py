"""Functions of real numbers that have the same result on every machine.

The last digit of the C library's `sin` or `pow` depends on its version and on the processor's features, and replicas
must not differ in any digit. These functions compute with integers, far more exactly than a double holds, and round
once. So they nearly always agree with a good C library. Like C, they return NaN or infinity and never raise.
"""

from __future__ import annotations

from math import copysign, frexp, inf, isfinite, isinf, isnan, isqrt, nan
from typing import Final

_BITS: Final = 160
"""Fractional bits of the fixed-point numbers."""
_ONE: Final = 1 << _BITS
_MORE_BITS: Final = 1100
"""Extra bits of pi, for range reduction of the largest double."""
_TINY: Final = 2.0**-30
"""Threshold below which sin(x) and the like round to x."""
_EXPONENT_MAX: Final = 800
"""Clamp for exponents: exp overflows at this value, and underflows at its negative."""
_EXACT_POWERS: Final = 64


def _odd_series(x: int, sign: int, bits: int = _BITS) -> int:
    """x + sign x^3/3 + x^5/5 + ...: atan for the sign -1, atanh for 1. *x* is small and not negative."""
    total, power, square, divisor, factor = 0, x, x * x >> bits, 1, 1
    while power:
        total += factor * (power // divisor)
        power, divisor, factor = power * square >> bits, divisor + 2, factor * sign
    return total


def _pi(bits: int) -> int:
    """Compute pi in fixed point, by Machin's formula."""
    one = 1 << bits + 16
    return 16 * _odd_series(one // 5, -1, bits + 16) - 4 * _odd_series(one // 239, -1, bits + 16) >> 16


_LONG_HALF_PI: Final = _pi(_BITS + _MORE_BITS) >> 1
_HALF_PI: Final = _LONG_HALF_PI >> _MORE_BITS
_LOG_2: Final = 2 * _odd_series(_ONE // 3, 1)
_LOG_10: Final = 3 * _LOG_2 + 2 * _odd_series(_ONE // 9, 1)


def _fixed(x: float, bits: int = _BITS) -> int:
    numerator, denominator = x.as_integer_ratio()
    return (numerator << bits) // denominator


def _quotient(numerator: int, denominator: int) -> float:
    """The nearest double to a positive fraction."""
    try:
        return numerator / denominator
    except OverflowError:
        return inf


def _sine(x: float, quarters: int) -> int:
    """Return sin(x + quarters * pi/2) in fixed point, for x >= 0."""
    if x < 2:
        turned = int(x > 0.8)
        rest = _fixed(x) - turned * _HALF_PI
    else:
        turned, rest = divmod(_fixed(x, _BITS + _MORE_BITS) + _LONG_HALF_PI // 2, _LONG_HALF_PI)
        rest = rest - _LONG_HALF_PI // 2 >> _MORE_BITS
    quarters += turned
    term, order = (_ONE, 0) if quarters & 1 else (rest, 1)
    total, square = 0, rest * rest >> _BITS
    while term:
        total += term
        term, order = -(term * square >> _BITS) // ((order + 1) * (order + 2)), order + 2
    return -total if quarters & 2 else total


def sin(x: float) -> float:
    """The sine."""
    if not _TINY < abs(x) < inf:
        return nan if isinf(x) else x
    return copysign(1.0, x) * (_sine(abs(x), 0) / _ONE)


def cos(x: float) -> float:
    """The cosine."""
    return _sine(abs(x), 1) / _ONE if isfinite(x) else nan


def tan(x: float) -> float:
    """The tangent."""
    if not _TINY < abs(x) < inf:
        return nan if isinf(x) else x
    return copysign(1.0, x) * (_sine(abs(x), 0) / _sine(abs(x), 1))


def _angle(y: int, x: int) -> int:
    """Return atan2(y, x) in fixed point. Requires y >= 0, and a point other than the origin."""
    if x < 0:
        return 2 * _HALF_PI - _angle(y, -x)
    if y > x:
        return _HALF_PI - _angle(x, y)
    slope, halved = (y << _BITS) // x, 0
    while slope > _ONE >> 3:
        slope, halved = (slope << _BITS) // (_ONE + isqrt(_ONE * _ONE + slope * slope)), halved + 1
    return _odd_series(slope, -1) << halved


def atan2(y: float, x: float) -> float:
    """The angle of the point (x, y)."""
    if isnan(x) or isnan(y):
        return nan
    if isinf(x) or isinf(y):
        x, y = copysign(isinf(x), x), copysign(isinf(y), y)
    if y == 0:
        x = copysign(1.0, x)
    if x > 0 and abs(y / x) < _TINY * _TINY:
        return y / x
    (up, below_up), (across, below_across) = abs(y).as_integer_ratio(), x.as_integer_ratio()
    return copysign(_angle(up * below_across, across * below_up) / _ONE, y)


def atan(x: float) -> float:
    """The inverse of the tangent."""
    return atan2(x, 1.0)


def _other_side(x: int) -> int:
    return isqrt(_ONE * _ONE - x * x)


def asin(x: float) -> float:
    """The inverse of the sine."""
    if not _TINY < abs(x) <= 1:
        return nan if abs(x) > 1 else x
    side = _fixed(abs(x))
    return copysign(_angle(side, _other_side(side)) / _ONE, x)


def acos(x: float) -> float:
    """The inverse of the cosine."""
    return _angle(_other_side(_fixed(x)), _fixed(x)) / _ONE if abs(x) <= 1 else nan


def _exponential(x: int) -> tuple[int, int]:
    """e to the power of a fixed-point number, as a fraction."""
    doublings, rest = divmod(max(min(x, _EXPONENT_MAX * _ONE), -_EXPONENT_MAX * _ONE), _LOG_2)
    total, term, order = 0, _ONE, 0
    while term:
        total, order = total + term, order + 1
        term = (term * rest >> _BITS) // order
    return total << max(doublings, 0), _ONE << max(-doublings, 0)


def exp(x: float) -> float:
    """e to the power of *x*."""
    if not isfinite(x):
        return 0.0 if x < 0 else x
    return _quotient(*_exponential(_fixed(x)))


def sinh(x: float) -> float:
    """The hyperbolic sine."""
    if not _TINY < abs(x) < inf:
        return x
    up, down = _exponential(_fixed(abs(x)))
    return copysign(_quotient(up * up - down * down, 2 * up * down), x)


def cosh(x: float) -> float:
    """The hyperbolic cosine."""
    if not isfinite(x):
        return abs(x)
    up, down = _exponential(_fixed(abs(x)))
    return _quotient(up * up + down * down, 2 * up * down)


def tanh(x: float) -> float:
    """The hyperbolic tangent."""
    if not abs(x) > _TINY:
        return x
    up, down = _exponential(_fixed(min(abs(x), 40.0)))
    return copysign((up * up - down * down) / (up * up + down * down), x)


def _logarithm(x: float) -> int:
    """The natural logarithm of a positive number."""
    share, doublings = frexp(x)
    if share < 0.7:
        share, doublings = 2 * share, doublings - 1
    near_one = _fixed(share)
    size = 2 * _odd_series((abs(near_one - _ONE) << _BITS) // (near_one + _ONE), 1)
    return doublings * _LOG_2 + (size if share > 1 else -size)


def _logarithm_in(x: float, unit: int) -> float:
    if 0 < x < inf:
        return _logarithm(x) / unit
    return -inf if x == 0 else inf if x > 0 else nan


def log(x: float) -> float:
    """The natural logarithm."""
    return _logarithm_in(x, _ONE)


def log10(x: float) -> float:
    """The logarithm to the base ten."""
    return _logarithm_in(x, _LOG_10)


def is_small_integer(exponent: float) -> bool:
    """Whether `power` computes this exponent exactly, by multiplication."""
    return exponent.is_integer() and abs(exponent) <= _EXACT_POWERS


def power(x: float, y: float) -> float:
    """*x* to the power of *y*."""
    if y == 0 or x == 1:
        return 1.0
    if isnan(x) or isnan(y) or (-inf < x < 0 and isfinite(y) and not y.is_integer()):
        return nan
    sign, x = copysign(1.0, x) if y % 2 == 1 else 1.0, abs(x)
    if x in (0, 1, inf) or isinf(y):
        return sign * (1.0 if x == 1 else inf if (x > 1) == (y > 0) else 0.0)
    if is_small_integer(y):  # these may lie exactly between two doubles
        up, down = x.as_integer_ratio()[:: 1 if y > 0 else -1]
        return sign * _quotient(up ** int(abs(y)), down ** int(abs(y)))
    up, down = y.as_integer_ratio()
    return sign * _quotient(*_exponential(_logarithm(x) * up // down))
