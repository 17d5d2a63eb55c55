-- From level 14 on, Lua skips the functions that only check, pay for and pass on their arguments. They
-- still run for unusual arguments and to raise errors. See direct.c in the package `lua` for the kinds.

local direct, mark_read_only, numbers = select(9, ...)

for proxy, fields in next, contents do mark_read_only(proxy, fields) end

local function raise(problem) return results(false, problem) end

-- These are only called directly, so they need no bodies.
local function next_match() end
local function as_iterator() end
local function split() end
local function join() end
local function find_handler() end
merge(natives.sandbox, { next_match = next_match, split = split, join = join })

for name, library in next, numbers do
  for field, number in next, library do direct(natives[name][field], "rust", raise, number) end
end

-- Lua's own C functions answer the usual calls of these.
local function direct_all(wrappers, originals, kind, names, number)
  for name in string.gmatch(names, "%w+") do direct(wrappers[name], kind, originals[name], number) end
end

direct_all(globals, _G, "scans", "tonumber")
direct_all(globals, _G, "selects", "select")
direct_all(globals, _G, "names", "tostring")
direct_all(globals, _G, "accesses", "rawget rawset")
direct_all(globals, _G, "changes", "setmetatable")
direct_all(strings, string, "scans", "char lower upper reverse", LISTED)
direct_all(strings, string, "scans", "format", PRINT)
direct_all(strings, string, "slices", "byte sub")
direct_all(tables, table, "changes", "maxn")
direct_all(tables, table, "shifts", "insert", 3)
direct_all(tables, table, "shifts", "remove", 2)
direct_all(tables, table, "sorts", "sort")
direct_all(maths, math, "scans", "abs ceil deg floor frexp ldexp max min modf rad sqrt", 1)
direct_all(maths, math, "scans", "fmod", PRINT)

direct(globals.pairs, "iterates", next_pair)
direct(globals.ipairs, "iterates", next_element, 1)
direct(integer, "integer")
direct(coroutines.running, "running")
direct(caught, "passes on")
direct(resumed, "passes on")
direct(yielded, "passes on", nil, 1)
direct(charge, "charges")
direct(guards["(values)"], "counts")

-- mlua makes room for an error when it is first called, and keeps that.
pay(0)
function pay() return false end
direct(pay, "pays")

-- Errors. The frames of these functions are those of base.lua, since messages depend on them.
local locate_in_rust = locate
function locate() end
direct(locate, "locate", locate_in_rust)

direct(globals.pcall, "pcall", handle_as_text, function(callee, ...) return callee(...) end)
direct(find_handler, "handler")
direct(globals.xpcall, "xpcall", function(problem)
  local handler = find_handler()
  problem = handle(problem)
  if pay(0) then return (handler(problem)) end
end)

local resume = coroutine.resume

function coroutines.wrap(body)
  local thread = coroutines.create(body)
  return function(...) return yielded(resumed(resume(thread, ...))) end
end

local gsub, unpack_list = natives.sandbox.gsub, globals.unpack

-- Rust calls no Lua. So it lists the matches with their captures, and then joins the replacements.
function strings.gsub(text, pattern, replacement, limit)
  local kind = type(replacement)
  if kind ~= "function" and kind ~= "table" then return gsub(text, pattern, replacement, limit) end
  local matches, count, width = split(text, pattern, nil, limit)
  for at = 3, count * width, width do
    local value
    if kind == "table" then
      value = replacement[matches[at]]
    elseif width == 3 then
      value = replacement(matches[at])
    else
      value = replacement(unpack_list(matches, at, at + width - 3))
    end
    if value then
      local given = type(value)
      if given ~= "string" and given ~= "number" then error("invalid replacement value (a " .. given .. ")") end
    end
    matches[at] = value or false
  end
  return join(text, matches, width), count
end

direct(next_match, "iterator", raise, numbers.sandbox.next_match)
direct(as_iterator, "binds", next_match)

function strings.gmatch(text, pattern)
  local cursor = { 0 }
  return as_iterator(function() return text, pattern, cursor end)
end
strings.gfind = strings.gmatch
