-- From state format 4 on, `next(t)` and `pairs(t)` pay for the empty slots that Lua scans before a table's first key.
--
-- A loop that keeps removing the first key scans more of them each time. Lua does not show them, so this estimates
-- their number from how often the first key has changed, up to the largest size that the table was seen to have.

local box = ...
local charge, globals, next, type = box.charge, box.globals, next, type
local checked_next, checked_pairs = globals.next, globals.pairs

local ARRAY_SLOT, HASH_SLOT = 3 / 16, 3 / 8
local CACHED_SLOTS = 25000 -- a longer scan exceeds the CPU's caches
local SIZE_MIN = 32

local script, first_keys, changes, sizes

local function size_of(list)
    local size = 0
    for _ in next, list do
        size = size + 1
    end
    charge(30 * size)
    return size
end

local function scan_work(list, key)
    if script ~= box.thread then
        script, first_keys, changes, sizes = box.thread, {}, {}, {}
    end
    local previous, count, size = first_keys[list], changes[list] or 0, sizes[list] or SIZE_MIN
    first_keys[list] = key or false -- with nil, the memory of this table would depend on addresses
    if previous and previous ~= key then
        count = count + 1
        changes[list] = count
        if count % size == 0 then -- rarely enough to take constant time per change
            sizes[list] = math.max(size, SIZE_MIN + size_of(list))
        end
    end
    local slots = count < size and count or size
    if key == count + 1 then
        return slots * ARRAY_SLOT
    end
    return slots * HASH_SLOT * (1 + slots / CACHED_SLOTS)
end

local function charged(list, ...)
    charge(scan_work(list, (...)))
    return ...
end

function globals.next(list, key)
    if key == nil and type(list) == "table" then
        return charged(list, next(box.shown_by(list)))
    end
    return checked_next(list, key)
end

function globals.pairs(list)
    if type(list) == "table" then
        charge(2 * scan_work(list, (next(list)))) -- the loop scans again
    end
    return checked_pairs(list)
end
