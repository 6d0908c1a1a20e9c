// Tells a client the truth if its task closes the connection before the end of an answer.
//
// Without any answer, HAProxy would close the client's connection or refuse its stream, which lets the client repeat the request. So a
// request that is not idempotent gets 502. A rule waits for the task's first headers, and runs a script if the connection ends before them.
// That costs almost nothing, but the rule can't look past an interim answer (1xx), and HAProxy 2.6 skips it during an upload.
//
// Such requests are *watched* by a filter. The filter also makes up for faults of HAProxy:
// - HAProxy 2.6 ends a truncated answer like a complete one in HTTP/2.
// - It takes an upload that ends too early for complete.
// - Before 3.0, it has no lingering close.
// - Before 3.3, it can take the end of an interim answer for the end of the final one.
//
// A filter can't be added once the answer shows the need, and each call of it is expensive. So every request has a filter without
// methods, and rules add them.
import { PROXY_HEADERS } from "#proto/model/route.ts";
import { found, inFolder } from "./syntax.ts";

export const BAD_GATEWAY =
  "502: the task has closed the connection, has sent too large headers, or does not speak HTTP on this port. See tsctl service logs.";

export const UNANSWERED_FILE = "unanswered.lua";

/** How long a client has to read an error, before the rest of its upload resets the connection. */
const LINGER_MS = 1_000;

/** RFC 9110, section 9.2.2 */
const IDEMPOTENT = ["GET", "HEAD", "PUT", "DELETE", "OPTIONS", "TRACE"];

/**
 * If the client has given up, HAProxy has closed the connection itself, and the task is not to blame. A task that refuses a stream has not
 * processed it, but HAProxy tells that only from 3.0 on.
 */
export const UNANSWERED_SCRIPT: string = `
local REFUSED_STREAM = 7
local IDEMPOTENT = { ${IDEMPOTENT.map((method) => `${method} = true`).join(", ")} }

local function answer(txn)
  local is_refused = txn.f.bs_rst_code and txn.f:bs_rst_code() == REFUSED_STREAM
  if is_refused or txn.res:may_recv() or IDEMPOTENT[txn.f:method()] then return end
  txn:set_var("txn.replaced", 1)
  txn:done(txn:reply({
    status = 502,
    headers = { ["content-type"] = { "text/plain" }, ["cache-control"] = { "no-store" } },
    body = "${BAD_GATEWAY}\\n",
  }))
end

core.register_action("unanswered", { "tcp-res" }, function(txn)
  while txn.res:input() == 0 and txn.res:may_recv() do coroutine.yield() end
  if txn.res:input() > 0 then return act.CONTINUE end
  local has_client_left = txn.req:output() == 0 and not txn.req:may_recv()
  if not has_client_left then answer(txn) end
  return act.CONTINUE
end)

local function linger(self, txn)
  if not txn:get_var("txn.lingers") then return filter.CONTINUE end
  local now = txn.f:date(0, "ms")
  self.deadline = self.deadline or now + ${LINGER_MS}
  local left = self.deadline - now
  if left <= 0 or left > ${LINGER_MS} then return filter.CONTINUE end
  filter.wake_time(left)
  return filter.WAIT
end

local Watch = { id = "watch", flags = filter.FLT_CFG_FL_HTX }
Watch.__index = Watch

-- An answer in HTTP/2 has no last chunk that would confirm its end.
local function has_stream_ended(txn)
  local channel = txn.res
  if not txn:get_var("txn.false_end") or txn.sf:res_ver():sub(1, 1) ~= "2" or txn.f:res_fhdr("content-length") then return false end
  local follows_interim = channel:output() > 0
  local is_ended_or_full = not channel:may_recv() or txn:get_var("txn.ended_or_full")
  return not follows_interim or (is_ended_or_full and channel:input() < ${PROXY_HEADERS.bytes - 2_048})
end

-- Only for answers whose body may still be arriving.
function Watch:http_headers(txn, message)
  self.is_whole = has_stream_ended(txn)
  message:unset_eom()
  -- HTTP/2 has no status 101, so it makes HAProxy reset the stream. The second reply only restores the status in logs and counters.
  self.replies = txn:get_var("txn.streamed") and { 101, txn.f:status() }
  local ends_with_connection = not txn.f:res_fhdr("content-length") and not txn.f:res_fhdr("transfer-encoding")
  if self.replies or ends_with_connection then filter.register_data_filter(self, message.channel) end
end

local function begin_upload(self, _, message)
  self.http_headers = nil
  filter.register_data_filter(self, message.channel)
end

-- Holds back the end of an upload that lacks bytes. The input also counts trailers, which are no body.
function Watch:http_payload(_, message)
  -- A stream that has ended with an error does not get here.
  if self.is_whole and message:is_resp() then message:set_eom() end
  local missing = self.missing
  if not missing or message:is_resp() then return end
  if not message:eom() then
    self.missing = missing - message:input()
  elseif missing == 0 or (missing <= message:input() and message:body(missing - 1, 1)) then
    self.missing = nil
  else
    return 0
  end
end

function Watch:http_end(_, message)
  if not message:is_resp() then return end
  self.replies = nil
  message:set_eom()
end

function Watch:end_analyze(txn, channel)
  if self.missing then txn.http_req:unset_eom() end
  if not channel:is_resp() then return filter.CONTINUE end
  local status = self.replies and table.remove(self.replies, 1)
  if status then txn:done(txn:reply({ status = status })) end
  if self.has_ended then return linger(self, txn) end
  self.has_ended = true
  -- After the action, a stream with a filter would wait for the task forever.
  if txn:get_var("txn.replaced") then return filter.ERROR end
  if txn:get_var("txn.awaited") then answer(txn) end
  return linger(self, txn)
end

-- The constructor and the converters of one request run in the same coroutine.
local filters, running = setmetatable({}, { __mode = "kv" }), coroutine.running
function Watch.new()
  local self = {}
  filters[running()] = self
  return self
end
core.register_filter("watch", Watch, function(class) return class end)

local function register(name, change)
  core.register_converters(name, function(value)
    change(filters[running()], value)
    return value
  end)
end
register("watch_end", function(self) self.end_analyze = Watch.end_analyze end)
register("ignore_end", function(self) self.end_analyze = self.missing and Watch.end_analyze end)
register("watch_upload", function(self, length)
  self.missing, self.http_headers, self.http_payload = tonumber(length), begin_upload, Watch.http_payload
end)
register("watch_body", function(self) setmetatable(self, Watch) end)
`;

const before = (version: string, rules: string): string => `
.if version_before(${version})
  ${rules}
.endif`;

export const LOAD_UNANSWERED: string = `lua-load-per-thread ${inFolder(UNANSWERED_FILE)}`;

const IS_HTTP2 = "{ fc_http_major 2 }";
const IS_AWAITED = found("var(txn.awaited)");

const HAS_LENGTH = found("req.fhdr(content-length)");

/**
 * With HTTP/2, a client can end an upload before its length, which curl does after an error. HAProxy would reuse the connection, and the
 * task would take the next request for the missing part.
 */
const UPLOADS = `http-request set-var(txn.missing) req.hdr_val(content-length)
  http-request set-var(txn.missing) req.body_len,neg,add(txn.missing)
  http-request set-var(txn.missing) req.hdr_val(content-length),lua.watch_upload if { var(txn.missing) -m int gt 0 } ${IS_HTTP2}`;

/**
 * The delay is the longest possible one, so that only the other timeouts limit a request. While a condition waits, HAProxy 2.6 may pass
 * the task's close to the client ahead of the filter. So uploads, and requests to tasks with HTTP/2, wait in the script.
 */
const AWAIT_HEADERS = `http-request set-var(txn.awaited) int(1),lua.watch_end unless { var(txn.missing) -m int 0 }
  tcp-response inspect-delay 24d
  tcp-response content accept if METH_GET
  tcp-response content set-var(txn.awaited) int(1),lua.watch_end if { bc_http_major 2 } !${IS_AWAITED}
  tcp-response content lua.unanswered if ${IS_AWAITED}
  tcp-response content accept if { status 101 200:999 }
  tcp-response content set-var(txn.awaited) int(1),lua.watch_end if { wait_end,set-var(txn.ended_or_full) -m bool } || TRUE
  tcp-response content lua.unanswered
  http-response set-var(txn.awaited) int(1),lua.ignore_end if ${IS_AWAITED} { status lt 400 }
  http-after-response unset-var(txn.awaited) if ${IS_AWAITED} { status 101 200:999 }`;

/** The answer is marked as complete, but a part of its length or its last chunk is missing. */
const FALSE_END = `acl whole internal.htx_blk.type(tail) -m str HTX_BLK_EOT
  acl whole res.hdr_val(content-length),sub(res.received) -m int 0
  acl whole status 101 204 304
  acl whole method HEAD
.if version_atleast(3.0)
  acl whole res.ver -m beg 2
.endif
  http-response set-var(txn.false_end) int(1),lua.watch_body if { internal.htx.has_eom } ${found("res.body_len,set-var(res.received)")} !whole`;

/** The body has no length, but a marked end. One that ends with its connection always looks complete. */
const STREAMED = `acl unfinished internal.htx.has_eom -m int 0
  acl unfinished var(txn.false_end) -m found
  acl delimited res.fhdr(transfer-encoding) -m found
  acl delimited res.ver -m beg 2
  http-response set-var(txn.streamed) int(1),lua.watch_body if ${IS_HTTP2} unfinished delimited !${found("res.fhdr(content-length)")}`;

const LINGER = `acl large req.hdr_val(content-length) gt 65536
  acl large req.fhdr(transfer-encoding) -m found
  http-request set-var(txn.large) int(1) if ${IS_AWAITED} !${IS_HTTP2} large
  http-after-response set-header connection close if ${found("var(txn.large)")} { status ge 400 } ${found("int(1),set-var(txn.lingers)")}`;

const FOR_OLDER_VERSIONS = before("3.3", FALSE_END) + before("3.0", LINGER) + before("2.7", STREAMED);

/** For a backend. Clients of gRPC know a truncated answer by its missing trailers. */
export const unansweredRules = (isGrpc: boolean): string => `filter lua.watch
  http-request allow if METH_GET !${HAS_LENGTH}
  ${UPLOADS}
  ${AWAIT_HEADERS}${isGrpc ? "" : FOR_OLDER_VERSIONS}`;
