// Servers that hang, never listen, or reject a request. The answer must say why.
import { eventually } from "#test-cluster/e2e/fixture.ts";
import { type Change, server, service, taskState } from "#test-cluster/faults/planted/changes.ts";
import { CLIENT, type Expected, type Row, row, TO_SRV, using } from "#test-cluster/faults/planted/rows/row.ts";
import { ask, OUTSIDE, runIn, SILENT, TOOLS, WEB } from "#test-cluster/faults/planted/site.ts";

const BESIDE = "--node node2 --network n_front";
const PUBLISHING = `${BESIDE} -p 8091:80`;
const HTTPD = "echo hi >/tmp/index.html; httpd -f -h /tmp";
const FULL_PIPE = "mkfifo /tmp/p; exec 3<>/tmp/p; head -c 65536 /dev/zero >&3";

const started =
  (program: string, flags = BESIDE, image = TOOLS): Change =>
  (site) => {
    ask(site, "run", "-d", "--name", "srv", ...flags.split(" "), image, "sh", "-c", program);
    return () => ask(site, "rm", "-f", "srv");
  };

/** Runs `work` for each request, before the answer. */
const handler = (work: string, flags = BESIDE, before = ":"): Change =>
  server(
    `${before}; echo 'read x || exit; ${work}; echo HTTP/1.0 200 OK; echo' >/tmp/h; exec socat -t 9 TCP-LISTEN:80,fork 'EXEC:sh /tmp/h'`,
    flags,
  );

export const nginx =
  (settings: string, { flags = BESIDE, before = ":", connections = 99 } = {}): Change =>
  async (site) => {
    const text = `user root; daemon off; events { worker_connections ${connections}; } http { access_log off; server { ${settings} } }`;
    const undo = started(`${before}; echo '${text}' >/tmp/c; exec nginx -e stderr -c /tmp/c`, flags, WEB)(site);
    await eventually("nginx listens", 5_000, () => runIn(site, "srv", "ss -Hlnt not src 127.0.0.11") !== "");
    return undo;
  };

const page = (name: string, settings: string, ...expected: Expected): Row =>
  using("curl -fsL -m 2 http://srv/a", row(name, `${CLIENT} http://srv/a`, [nginx(settings)], ...expected));

export const SERVING_ROWS: readonly Row[] = [
  row(
    "a full log pipe",
    TO_SRV,
    [server(`${FULL_PIPE}; ${HTTPD} -vv 2>&3`)],
    "not_reading in srv",
    /full pipe/,
    /\/tmp\/p/,
  ),
  row(
    "a full log pipe behind a published port",
    `outside:${OUTSIDE.client} node2:8091`,
    [nginx("access_log /tmp/p; return 200;", { flags: PUBLISHING, before: FULL_PIPE })],
    "not_accepting in srv",
    /full pipe/,
  ),
  row(
    "a named pipe without a reader",
    TO_SRV,
    [handler("echo >/tmp/p", BESIDE, "mkfifo /tmp/p")],
    "no_http_answer in srv",
    /named pipe/,
  ),
  row(
    "a locked file",
    TO_SRV,
    [handler("socat -u /dev/null OPEN:/tmp/l,flock", BESIDE, "(sleep 99 | socat -u - CREATE:/tmp/l,flock &)")],
    "no_http_answer in srv",
    /lock on \/tmp\/l, which socat/,
  ),
  row(
    "an upstream that drops",
    TO_SRV,
    [nginx(`location / { proxy_pass http://${SILENT}:81; }`)],
    "no_http_answer in srv",
    /113\.99:81/,
  ),
  row(
    "an upstream that hangs",
    TO_SRV,
    [handler("curl -s 127.0.0.1:81", BESIDE, "(socat -u TCP-LISTEN:81,fork /dev/null &)")],
    "no_http_answer in srv",
    /answer from 127\.0\.0\.1:81/,
  ),
  row(
    "a lookup in the handler",
    TO_SRV,
    [handler("curl -s a.example", BESIDE, `echo nameserver ${SILENT} >/etc/resolv.conf`)],
    "no_http_answer in srv",
    /DNS server 203\.0\.113\.99/,
  ),
  row(
    "an endless loop",
    TO_SRV,
    [handler('timeout 6 sh -c "while :; do :; done"')],
    "no_http_answer in srv",
    /computes/,
  ),
  row("a stopped handler", TO_SRV, [handler("kill -STOP $$")], "no_http_answer in srv", /stopped/),
  row(
    "a handler that runs out of memory",
    TO_SRV,
    [handler("dd if=/dev/zero of=/dev/null bs=64M count=1 || exit", `${BESIDE} -m 16m --memory-swap 16m`)],
    "connection_closed in srv",
    /memory limit/,
  ),
  row(
    "an idle client has the only worker",
    TO_SRV,
    [
      server(
        "(sleep 99 | socat - TCP:127.0.0.1:80,retry=99,interval=0.01) & exec socat TCP-LISTEN:80,fork,max-children=1,backlog=999 PIPE",
      ),
    ],
    "not_accepting in srv",
    /idle.*127\.0\.0\.1/,
  ),
  row("another command", TO_SRV, [started("exec sleep 99")], "not_listening in srv", /runs only sleep/),
  row(
    "a start that waits for a database",
    TO_SRV,
    [started(`curl -s ${SILENT}:5432; ${HTTPD}`)],
    "not_listening in srv",
    /113\.99:5432/,
  ),
  row(
    "a start that asks for input",
    TO_SRV,
    [started(`read x; ${HTTPD}`, `${BESIDE} -it`)],
    "not_listening in srv",
    /input/,
  ),
  row(
    "a failed server under a shell",
    TO_SRV,
    [started(`${HTTPD} -p 192.0.2.1:80; sleep 99`)],
    "not_listening in srv",
    /bind/,
  ),
  row(
    "a Unix socket instead of a port",
    TO_SRV,
    [started("exec socat UNIX-LISTEN:/tmp/s PIPE")],
    "not_listening in srv",
    /\/tmp\/s/,
  ),
  row(
    "another port on loopback",
    TO_SRV,
    [server(`${HTTPD} -p 127.0.0.1:3000`)],
    "not_listening in srv",
    /127\.0\.0\.1:3000/,
  ),
  row(
    "a crash at each start",
    `${CLIENT} svc:80`,
    [service(`-d --network n_front ${TOOLS} httpd -f -h /missing`), taskState(/exit/)],
    "no_running_task",
    /\/missing/,
  ),
  row(
    "an upstream that refuses connections",
    TO_SRV,
    [nginx("location / { proxy_pass http://127.0.0.1:81; }")],
    "http_error in srv",
    /502/,
    /127\.0\.0\.1:81/,
  ),
  row(
    "too few worker connections",
    TO_SRV,
    [nginx("return 200;", { connections: 2 })],
    "connection_closed in srv",
    /worker_connections/,
  ),
  row(
    "a list of allowed hosts",
    TO_SRV,
    [nginx("if ($host != localhost) { return 400; } return 200;")],
    "host_rejected in srv",
    /host name srv/,
  ),
  row(
    "a list of allowed clients",
    TO_SRV,
    [nginx("allow 127.0.0.1; deny all; location / { empty_gif; }")],
    "client_rejected in srv",
    /client's address/,
  ),
  row(
    "the PROXY protocol",
    "node1 node2:8091",
    [nginx("listen 80 proxy_protocol; return 200;", { flags: PUBLISHING })],
    "proxy_protocol in srv",
    /PROXY/,
  ),
  row(
    "a body that is cut short",
    TO_SRV,
    [handler("echo HTTP/1.0 200 OK; echo Content-Length: 99; echo")],
    "body_truncated in srv",
    /of 99 bytes/,
  ),
  page(
    "a redirect loop",
    "location /a { return 302 /b; } location /b { return 302 /a; }",
    "redirect_loop in srv",
    /loop/,
  ),
  page("a redirect to a closed port", "return 301 https://srv/a;", "redirect in srv", /redirects/, /srv:443/),
  page("a redirect to localhost", "return 302 http://localhost:3000/;", "redirect in srv", /localhost:3000/),
  page("healthy: a redirect", "location /a { return 302 /b; } location /b { return 200; }"),
  page("healthy: a redirect to another server", "return 302 http://web/;"),
  using(
    "curl -fs srv/a",
    row("healthy: a forbidden first page", TO_SRV, [nginx("location = / { return 403; } location /a { return 200; }")]),
  ),
  row("healthy: a blocked process beside the server", TO_SRV, [server(`${FULL_PIPE}; echo >&3 & ${HTTPD}`)]),
  row(
    "a blocked process beside a sleeping handler",
    TO_SRV,
    [handler("sleep 60", BESIDE, `${FULL_PIPE}; (echo >&3 &)`)],
    "no_http_answer in srv",
    /^(?!.*pipe).*sleeps/,
  ),
];
