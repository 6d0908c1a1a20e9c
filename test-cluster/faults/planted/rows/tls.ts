// Planted faults of TLS, with curl as the client and socat as the server.
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { createServerCertificate } from "#base/node/x509.ts";
import { app, type Change, server } from "#test-cluster/faults/planted/changes.ts";
import { type Expected, type Row, row, socat, using } from "#test-cluster/faults/planted/rows/row.ts";
import { nginx } from "#test-cluster/faults/planted/rows/serving.ts";
import { ask } from "#test-cluster/faults/planted/site.ts";
import { run } from "#test-cluster/harness/namespaces/system.ts";

const DAY_MS = 86_400_000;

/** Returns a key and its self-signed certificate. */
const issue = async (dir: string, name: string, days: number, purpose = "", isEarly = false): Promise<string> => {
  if (isEarly) {
    const { keyPem, certificatePem } = await createServerCertificate([name], Date.now() + 30 * DAY_MS, days * DAY_MS);
    return `${keyPem}\n${certificatePem}`;
  }
  const [key, extensions] = [join(dir, "tls.key"), join(dir, "tls.ext")];
  writeFileSync(extensions, `extendedKeyUsage=${purpose}`);
  const limits = purpose ? ["-extfile", extensions] : [];
  run("openssl", ["genpkey", "-algorithm", "ed25519", "-out", key]);
  return (
    readFileSync(key, "utf8") +
    run("openssl", ["x509", "-new", "-key", key, "-subj", `/CN=${name}`, "-days", `${days}`, ...limits])
  );
};

const BUNDLE = "/etc/ssl/certs/ca-certificates.crt";

/** Starts `srv`, and writes a certificate to the file `store` of `app`. */
const secure =
  ({
    name = "srv",
    days = 1,
    store = BUNDLE,
    isTrusted = true,
    settings = "",
    options = "verify=0",
    purpose = "",
    isEarly = false,
  }): Change =>
  async (site) => {
    const pem = await issue(site.layout.dir, name, days, purpose, isEarly);
    const trusted = isTrusted ? pem : await issue(site.layout.dir, "other", 1);
    ask(site, "exec", "app", "sh", "-c", `mkdir -p /etc/ssl/certs; echo '${trusted}' >${store}`);
    const listen = "listen 443 ssl; ssl_certificate /tmp/pem; ssl_certificate_key /tmp/pem;";
    if (settings !== "") return nginx(`${listen} ${settings}`, { before: `echo '${pem}' >/tmp/pem` })(site);
    return server(`echo '${pem}' >/tmp/pem; ${socat(`OPENSSL-LISTEN:443,cert=/tmp/pem,${options}`)}`)(site);
  };

const afterHello = (program: string): Change =>
  server(`exec socat TCP-LISTEN:443,fork SYSTEM:'head -c1 >/dev/null; ${program}'`);

const https = (name: string, changes: readonly Change[], ...expected: Expected): Row =>
  using("curl -fs -m 5 https://srv", row(name, "app https://srv", changes, ...expected));

export const TLS_ROWS: readonly Row[] = [
  https("a trusted certificate", [app(), secure({})]),
  https("a certificate in SSL_CERT_FILE", [
    app("--network n_front -e SSL_CERT_FILE=/tmp/ca"),
    secure({ store: "/tmp/ca" }),
  ]),
  using(
    "curl -fs -m 5 --cacert /tmp/ca https://srv",
    row("a program with its own trust store", "app srv:443", [app(), secure({ store: "/tmp/ca" })]),
  ),
  ...["TLS1.2", "TLS1.3"].map((version) =>
    using(
      `curl -fs -m 5 --cert ${BUNDLE} https://srv`,
      row(
        `a demand for a client certificate with ${version}`,
        "app https://srv",
        [app(), secure({ options: `verify=1,cafile=/tmp/pem,max-version=${version}` })],
        "warning at serving",
      ),
    ),
  ),
  https("a bad gateway behind TLS", [app(), secure({ settings: "return 502;" })], "http_error in srv", /status 502/),
  https(
    "a rejected server name",
    [app(), secure({ settings: "ssl_reject_handshake on;" })],
    "tls_alert in srv",
    /does not serve this name/,
  ),
  https(
    "only an old version",
    [app(), secure({ settings: "ssl_protocols TLSv1;" })],
    "tls_alert in srv",
    /neither TLS 1\.2/,
  ),
  https("no trust store", [app(), secure({ store: "/tmp/ca" })], "no_trust_store in app", /app has no trust store/),
  https(
    "an unknown issuer",
    [app(), secure({ isTrusted: false })],
    "certificate_untrusted in app",
    /issuer CN=srv/,
    /ca-certificates\.crt/,
  ),
  https("an expired certificate", [app(), secure({ days: -1 })], "certificate_expired in srv", /srv/, /has expired/),
  https(
    "a certificate for another name",
    [app(), secure({ name: "shop" })],
    "certificate_name in srv",
    /CN=shop, not for srv/,
  ),
  https("rare: a certificate of next month", [app(), secure({ isEarly: true })], "certificate_early in srv"),
  https("rare: a certificate for clients", [app(), secure({ purpose: "clientAuth" })], "certificate_invalid in srv"),
  https("rare: a server that closes after the ClientHello", [app(), afterHello("true")], "tls_ended in srv"),
  https("rare: a server that ignores the ClientHello", [app(), afterHello("cat >/dev/null")], "tls_unanswered in srv"),
  https(
    "rare: a ClientHello as the answer",
    [app(), server("exec socat TCP-LISTEN:443,fork PIPE")],
    "tls_failed in srv",
  ),
  using(
    "curl -fs -m 5 https://shop.example:80",
    row("plain HTTP outside", "app https://shop.example:80", [app()], "not_tls", /shop\.example/, /TLS/),
  ),
  using(
    "curl -fs -m 5 https://web:80",
    row("plain HTTP", "app https://web:80", [app()], "not_tls in n_web.1", /n_web\.1/, /not answer with TLS/),
  ),
];
