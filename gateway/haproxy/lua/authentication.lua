-- Basic and external authentication. Each check responds unless the request may go on.

local Cache = require("cache")
local balancing = require("balancing")
local holding = require("holding")
local sockets = require("sockets")
local uri = require("uri")

local authentication = {}

local exchange, read_line = sockets.exchange, sockets.read_line
local CREDENTIALS_BYTES_MAX = 1024
local RESPONSE_HEADERS_MAX = 200
local NOT_FORWARDED = {
  ["connection"] = true,
  ["content-length"] = true,
  ["expect"] = true,
  ["host"] = true,
  ["te"] = true,
  ["transfer-encoding"] = true,
  ["upgrade"] = true,
  ["x-auth-request-redirect"] = true,
  ["x-holdfast-slot"] = true,
  ["x-original-method"] = true,
  ["x-original-uri"] = true,
  ["x-original-url"] = true,
}

local verified = Cache.new(2000) -- Digests of a hash and its correct password.

-- Hashes are slow by design, so the agent verifies them, outside HAProxy's event loop.
function authentication.check_basic(policy, request)
  local convert = request.txn.c
  local encoded = (request:header("authorization") or ""):match("^[Bb][Aa][Ss][Ii][Cc] +(%S+)$")
  local credentials = encoded and #encoded <= CREDENTIALS_BYTES_MAX and convert:b64dec(encoded)
  local user, password = (credentials or ""):match("^([^:]*):(.*)$")
  for _, entry in ipairs(policy.users or {}) do
    if entry[1] == user then
      local question = uri.encode(entry[2]) .. " " .. uri.encode(password) .. "\n"
      local digest = convert:sha2(question)
      local answer = verified:get(digest) or exchange("passwords.sock", question)
      if answer == "yes" then
        return verified:put(digest, answer)
      elseif answer ~= "no" then
        request:reply(503)
      end
    end
  end
  local realm = (policy.realm or ""):gsub("%c", " "):gsub('["\\]', "\\%0")
  request:reply(401, { ["www-authenticate"] = { 'Basic realm="' .. realm .. '"' } })
end

local function read_head(socket)
  local status = tonumber((read_line(socket) or ""):match("^HTTP/1%.%d (%d%d%d)"))
  local headers = {}
  for _ = 1, status and RESPONSE_HEADERS_MAX or 0 do
    local line = read_line(socket)
    if line == "" then
      return status < 200 and read_head(socket) or { status = status, headers = headers }
    end
    local name, value = (line or ""):match("^([^:]+):%s*(.*)$")
    if not name then
      return nil
    end
    name = name:lower()
    headers[name] = headers[name] or {}
    table.insert(headers[name], value)
  end
end

local function subrequest(policy, request, slot)
  local target = request:target()
  local host = policy.host and uri.sanitize(policy.host) or request.host
  local lines = {
    "GET " .. uri.sanitize(policy.path or "/") .. " HTTP/1.1",
    "host: " .. host,
    "connection: close",
    "x-holdfast-slot: " .. slot,
    "x-original-method: " .. request.method,
    "x-original-uri: " .. target,
    "x-original-url: " .. request.scheme .. "://" .. (request:header("host") or "") .. target,
    "x-auth-request-redirect: " .. target,
  }
  for name, values in pairs(request.headers) do
    for i = 0, NOT_FORWARDED[name] and -1 or #values do
      lines[#lines + 1] = name .. ": " .. values[i]
    end
  end
  return table.concat(lines, "\r\n") .. "\r\n\r\n"
end

local function sign_in_url(template, request)
  local values = {
    host = request.host,
    scheme = request.scheme,
    request_uri = request:target(),
    escaped_request_uri = uri.encode_component(request:target()),
  }
  return uri.sanitize(template:gsub("%$([%l_]+)", values))
end

function authentication.check_external(policy, request)
  local backend = policy.key and holding.wait_for(request.txn, policy.key)
  local response = backend
    and exchange(
      "subrequests.sock",
      subrequest(policy, request, balancing.slot(backend)),
      read_head
    )
  if not response then
    request:reply(500)
  end
  local status, headers = response.status, response.headers
  request.auth_cookies = headers["set-cookie"]
  if status == 401 and policy.sign_in_url then
    local location = sign_in_url(policy.sign_in_url, request)
    request:reply(302, { location = { location } })
  elseif status == 401 or status == 403 then
    request:reply(status, { ["www-authenticate"] = headers["www-authenticate"] })
  elseif status > 299 then
    request:reply(500)
  end
  for _, name in ipairs(policy.response_headers or {}) do
    name = name:lower()
    request.txn.http:req_del_header(name)
    for sent in pairs(request.headers) do
      -- CGI and WSGI applications cannot tell "x_user" from "x-user".
      if sent ~= name and sent:gsub("_", "-") == name then
        request.txn.http:req_del_header(sent)
      end
    end
    for _, value in ipairs(headers[name] or {}) do
      request.txn.http:req_add_header(name, value)
    end
  end
end

return authentication
