-- Parses and normalizes hosts, paths and queries, as api/features/gateway/routing/matching.py states it.

local uri = {}

local find, gsub, match = string.find, string.gsub, string.match

local function from_hex(digits)
  return string.char(tonumber(digits, 16))
end

local function to_hex(character)
  return ("%%%02X"):format(character:byte())
end

function uri.decode(text)
  return find(text, "%", 1, true) and gsub(text, "%%(%x%x)", from_hex) or text
end

-- Percent-encode everything that may not appear in a path.
function uri.encode(text)
  return (gsub(text, "[^%w/._~!$&'()*+,;=:@-]", to_hex))
end

-- Percent-encode text for use as the value of a query parameter.
function uri.encode_component(text)
  return (gsub(text, "[^%w._~-]", to_hex))
end

-- Percent-encode only what would break a request line, for text that is already a URI.
function uri.sanitize(text)
  return (gsub(text, "[^!-~]", to_hex))
end

-- Return a Host header in lowercase without its port and final dot, or nil if it is invalid.
function uri.host(header)
  header = header:lower()
  local host = match(header, "^([%w._-]*)$")
    or match(header, "^([%w._-]*):%d*$")
    or match(header, "^(%[[%x:.]+%])$")
    or match(header, "^(%[[%x:.]+%]):%d*$")
  return host and host:byte(-1) == 46 and host:sub(1, -2) or host
end

-- Return whether a path is its own normal form at a glance. haproxy.cfg has the same test.
function uri.is_simple(path)
  return find(path, "^/[^%%\\]*$") and not find(path, "/[/.]")
end

-- Return the path to match and the path to forward, or nil if the path is invalid. A path with dot
-- segments is forwarded without them, so that the backend cannot resolve them differently.
function uri.path(raw)
  if uri.is_simple(raw) then
    return raw, raw
  end
  local decoded = uri.decode(raw)
  local closed = decoded .. "/"
  if
    raw:byte() ~= 47
    or find(decoded, "\0", 1, true)
    or find(decoded, "[/\\]%.%.[;\\]")
    or find(closed, "\\../", 1, true)
  then
    return nil
  end
  local segments = {}
  for segment in decoded:gmatch("[^/]+") do
    if segment == ".." then
      table.remove(segments)
    elseif segment ~= "." then
      segments[#segments + 1] = segment
    end
  end
  if find(decoded, "/%.?%.?$") then
    segments[#segments + 1] = ""
  end
  local path = "/" .. table.concat(segments, "/")
  return path, find(closed, "/%.%.?/") and uri.encode(path) or raw
end

-- Return the first value of each parameter of a query.
function uri.parameters(query)
  local values = {}
  for pair in gsub(query, "%+", " "):gmatch("[^&]+") do
    local name, value = match(pair, "^([^=]*)=?(.*)$")
    name = uri.decode(name)
    values[name] = values[name] or uri.decode(value)
  end
  return values
end

return uri
