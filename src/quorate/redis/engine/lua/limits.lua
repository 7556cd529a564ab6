-- The limits that end a script: its work and its memory. And how errors get from the sandbox to the script.

local box = ...
local answer, count_memory, error, pcall, select, type = box.answer, collectgarbage, error, pcall, select, type
local floor, getinfo, gsub, sethook, sub = math.floor, debug.getinfo, string.gsub, debug.sethook, string.sub

local OUT_OF_WORK, OUT_OF_MEMORY, HOST_FAILED = 1, 2, 3
local INSTRUCTION = PRICE.instruction -- in the units of `quorate.redis.engine.work`, as all work
local LOOK_EVERY = 1000 -- instructions
local LOOK = LOOK_EVERY * INSTRUCTION
local QUESTION = PRICE.host_call
local SHORT = 4096 -- bytes. The next look is soon enough for such a string

local left, over, empty_kilobytes, kilobytes_max

local function stop(reason)
    over = over or reason
    error("the script is ended", 0)
end

local function charge(work)
    left = left - work
    if not (left >= 0) or over then -- also if it is not a number
        left = 0
        stop(OUT_OF_WORK)
    end
end

-- So many bytes are about to be written, with so much work for each.
local function reserve(size, work)
    charge(size * (SINCE_4 and size > 2 ^ 19 and box.uncached_price(size, work) or work))
    if size > SHORT and count_memory("count") + size / 1024 > kilobytes_max then
        stop(OUT_OF_MEMORY)
    end
end

local function look()
    charge(LOOK)
    if count_memory("count") > kilobytes_max then
        stop(OUT_OF_MEMORY)
    end
end

-- Call a function of Python's, which gets the work that is left and says what is left then.
local function call_host(host, ...)
    charge(QUESTION)
    local result, rest = host(floor(left), ...)
    if not rest then
        stop(HOST_FAILED)
    end
    left = rest
    return result
end

local function ask(...)
    local count = select("#", ...)
    charge(PRICE.argument_copy * count * count) -- the binding copies all earlier values for each
    return call_host(answer, ...)
end

-- Passes on the results of a protected call. A script must not catch the error that ends it.
local function settle(...)
    local is_well, problem = ...
    if not is_well then
        -- The call that had no room on the stack may have been the hook's.
        charge(LOOK + (type(problem) == "string" and PRICE.error_byte * #problem or 0))
        if problem == "not enough memory" then
            ask("free memory") -- Lua has no limit, so the machine is short of it, or the script only says so
        end
    end
    return ...
end

function box.note_empty_state()
    empty_kilobytes = count_memory("count")
end

function box.begin(work, memory)
    left, over, kilobytes_max = work, nil, empty_kilobytes + memory / 1024
end

-- The last instructions of a coroutine, fewer than LOOK_EVERY, are never counted. Whoever starts one pays for them.
function box.count_steps(thread)
    sethook(thread, look, "", LOOK_EVERY)
end

function box.finish(is_well, reply)
    if not (is_well or over) then
        error(reply, 0)
    end
    return over or reply, floor(left), (count_memory("count") - empty_kilobytes) * 1024
end

box.charge, box.reserve, box.look, box.call_host, box.ask, box.settle = charge, reserve, look, call_host, ask, settle

----------------------------------------------------------------------------------------------------------- errors

function box.fail(text)
    error({ err = text })
end

local function line_of_script()
    for level = 3, 200 do
        local info = getinfo(level, "Sl")
        if not info then
            break
        elseif info.source == "@" .. box.place then
            return info.currentline
        end
    end
    return 1
end

local function without_place(problem)
    local _, last = string.find(sub(problem, 1, 20), "^sandbox:%d+: ")
    return last and sub(problem, last + 1) or problem
end

local function relay(name, is_well, ...)
    if is_well then
        return ...
    end
    local _, problem = settle(false, (...))
    if type(problem) == "string" and sub(problem, 1, #box.place + 1) ~= box.place .. ":" then
        problem = without_place(problem)
        if name and #problem < SHORT then
            problem = gsub(problem, "to '[^']*'", "to '" .. name .. "'", 1)
        end
        problem = box.place .. ":" .. line_of_script() .. ": " .. problem
    end
    error(problem, 0)
end

-- A function for scripts. Its errors name the place where the script called it, as those of Lua's own functions do, and
-- its name if that is given.
function box.for_scripts(body, name)
    return function(...)
        return relay(name, pcall(body, ...))
    end
end

box.line_of_script, box.without_place = line_of_script, without_place

-------------------------------------------------------------------------------------------------- read-only tables

box.READ_ONLY = "Attempt to modify a readonly table"
box.viewed = {} -- for each read-only view the table that it shows

local function refuse()
    error(box.READ_ONLY, 2)
end

local no_metatable = setmetatable({}, { __newindex = refuse, __metatable = false })
box.viewed[no_metatable] = {}

-- A view that is not *shared* lasts for one script.
function box.read_only(shown, is_shared)
    local view = setmetatable({}, { __index = shown, __newindex = refuse, __metatable = no_metatable })
    if is_shared then
        box.viewed[view] = shown
    else
        box.instances[view] = shown
    end
    return view
end

-- The table whose keys a script gets when it asks for those of *list*.
function box.shown_by(list)
    return box.viewed[list] or box.instances and type(list) == "table" and box.instances[list] or list
end

function box.check_writable(list)
    if not rawequal(box.shown_by(list), list) then
        error(box.READ_ONLY, 0)
    end
end
