-- The bodies of the gateway's own errors: a page for browsers, and one line for other clients.

local index = require("index")
local result = require("result")

local pages = {}

pages.REASONS = {
  [400] = "Bad Request",
  [401] = "Unauthorized",
  [403] = "Forbidden",
  [404] = "Not Found",
  [408] = "Request Timeout",
  [413] = "Content Too Large",
  [421] = "Misdirected Request",
  [429] = "Too Many Requests",
  [431] = "Request Header Fields Too Large",
  [500] = "Internal Server Error",
  [502] = "Bad Gateway",
  [503] = "Service Unavailable",
  [504] = "Gateway Timeout",
}

local UNAVAILABLE = "The site is not available at the moment. Please try again later."
local EXPLANATIONS = {
  [401] = "You must sign in to see this page.",
  [403] = "You are not allowed to see this page.",
  [404] = "There is no page at this address.",
  [408] = "Your request took too long to arrive.",
  [413] = "What you have sent is larger than this site allows.",
  [429] = "You have sent too many requests. Please wait a moment.",
  [431] = "Your browser has sent too much data. Deleting this site's cookies may help.",
  [500] = UNAVAILABLE,
  [502] = "The site failed while it was handling your request.",
  [503] = UNAVAILABLE,
  [504] = "The site took too long to respond.",
}
local LAYOUT = [[
<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<meta name="color-scheme" content="light dark">
<title>%s</title>
<body style="font: 1.1rem/1.5 system-ui; max-width: 36rem; margin: 20vh auto 0; padding: 0 1rem">
<h1>%s</h1>
<p>%s</p>
<p><small>Request ID: {{request_id}}</small></p>
</body>
</html>
]]
local ACCEPT_HEADER = 2 -- Its position among the router's captures.

local function own_page(title, explanation)
  return LAYOUT:format(title, title, explanation or "Your request could not be handled.")
end

local function template(txn, status)
  local custom = index.error_pages[result.namespace(txn)] or {}
  if txn:get_var("txn.stream") == "maintenance" then
    return custom.maintenance_html or own_page("Down for maintenance", UNAVAILABLE)
  end
  return custom.error_html or own_page("{{status}} {{reason}}", EXPLANATIONS[status])
end

-- Return a body as one line, because haproxy.cfg would percent-encode a line break, and its type.
function pages.render(txn, status)
  local reason = pages.REASONS[status]
  if not txn.sf:capture_req_hdr(ACCEPT_HEADER):find("text/html", 1, true) then
    return ("%d %s"):format(status, reason), "text/plain"
  end
  local request_id = (txn:get_var("txn.trace") or ""):match("^%x+") or "-"
  local values = { status = status, reason = reason, request_id = request_id }
  local html = template(txn, status):gsub("%c", " ")
  return html:gsub("{{([%w_]+)}}", values), "text/html; charset=utf-8"
end

-- Respond with an error. This does not return.
function pages.send(txn, status, headers)
  local body, content_type = pages.render(txn, status)
  headers["content-type"], headers["cache-control"] = { content_type }, { "no-store" }
  local reason = pages.REASONS[status]
  txn:done({ status = status, reason = reason, headers = headers, body = body .. "\n" })
end

return pages
