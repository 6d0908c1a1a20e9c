// `tsctl dashboard` shows the cluster in a browser. The server runs in this process. It listens on this machine only, or
// for a team with --listen.
import { X509Certificate } from "node:crypto";
import { dirname, join } from "node:path";
import { fieldError, TswarmError } from "#base/errors.ts";
import { untilAborted } from "#base/supervisor.ts";
import type { Cli, Verb } from "#tsctl/cli.ts";
import { readTextOf } from "#tsctl/flags/read-file.ts";
import { ownCertificate } from "#tsctl/own-certificate.ts";

/** The bundle replaces imports of this module by a stub, see scripts/build.ts. */
const { spawn } = process.getBuiltinModule("node:child_process");

/** The command that opens a link. That of Windows needs no shell, which would act on characters of the link. */
const OPENERS: Partial<Record<NodeJS.Platform, readonly string[]>> = {
  darwin: ["open"],
  win32: ["rundll32", "url.dll,FileProtocolHandler"],
};

/** Opens the browser of a desktop. Root has none: browsers refuse to run as root. */
const openBrowser = (cli: Cli, url: string): void => {
  const hasDesktop = process.platform in OPENERS || Boolean(cli.env.DISPLAY || cli.env.WAYLAND_DISPLAY);
  if (!hasDesktop || process.getuid?.() === 0) return;
  const [program, ...args] = OPENERS[process.platform] ?? ["xdg-open"];
  const browser = spawn(program!, [...args, url], { stdio: "ignore", detached: true });
  // The link is printed, so nothing is lost if there is no browser.
  browser.on("error", () => {});
  browser.unref();
};

const DEFAULT_PORT = 8443;

type ListenFlags = { readonly listen: string; readonly tlsCert?: string; readonly tlsKey?: string };

/** "address[:port]" or "[v6]:port" */
const parseListen = (text: string): { readonly host: string; readonly port: number } => {
  const match = /^(?:\[([\da-f:.]+)\]|([\w.-]+))(?::(\d{1,5}))?$/i.exec(text);
  const port = Number(match?.[3] ?? DEFAULT_PORT);
  if (match && port < 65_536) return { host: match[1] ?? match[2]!, port };
  throw fieldError(
    "invalid",
    "--listen",
    `"${text}" is not an address`,
    'Write it like "192.0.2.1:8443" or "[::]:8443"',
  );
};

const readTls = async (cli: Cli, { tlsCert, tlsKey }: ListenFlags): Promise<{ cert: string; key: string }> => {
  if (tlsCert === undefined && tlsKey === undefined) {
    const pem = await ownCertificate(join(dirname(cli.contexts.configPath), "dashboard.pem"), cli.now());
    cli.err.write(`Certificate: self-signed, SHA-256 ${new X509Certificate(pem).fingerprint256}\n`);
    return { cert: pem, key: pem };
  }
  if (tlsCert === undefined || tlsKey === undefined)
    throw fieldError(
      "invalid",
      tlsCert === undefined ? "--tls-cert" : "--tls-key",
      "it is missing",
      "Give both the certificate and its key",
    );
  return { cert: await readTextOf(cli, "--tls-cert", tlsCert), key: await readTextOf(cli, "--tls-key", tlsKey) };
};

const start = async (cli: Cli, flags: Partial<ListenFlags>) => {
  const { startDashboard, startTeamDashboard } = await import("#dashboard/server/start.ts");
  const folder = cli.projectFile("dist/dashboard");
  const { listen } = flags;
  if (listen === undefined) return startDashboard(cli, folder);
  const address = parseListen(listen);
  const tls = await readTls(cli, { ...flags, listen });
  const onRefused = (from: string): void =>
    cli.err.write(`${new Date(cli.now()).toISOString()} refused a sign-in from ${from}\n`);
  try {
    return await startTeamDashboard(cli.asViewer, folder, { ...address, tls, now: cli.now, onRefused });
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "EADDRNOTAVAIL")
      throw fieldError("invalid", "--listen", `${listen} is not an address of this host`, "See `ip address`");
    // The address is in use, or certificate and key don't fit together.
    throw new TswarmError("invalid", `the server for ${listen} can't be started: ${(error as Error).message}`);
  }
};

export const dashboard: Verb = (program, cli) =>
  program
    .command("dashboard")
    .description("Show the cluster in a browser")
    .option("--no-open", "only print the link")
    .option(
      "--listen <address>",
      `serve the page to a team, over TLS: address[:port] (default port: ${DEFAULT_PORT}). See \`tsctl user create\``,
    )
    .option("--tls-cert <file>", "certificate of the server for --listen, in PEM format (default: self-signed)")
    .option("--tls-key <file>", "private key of this certificate")
    .addHelpText(
      "after",
      "\nThe page only reads. Its link contains a secret and ends with this command, so keep the command running.\n" +
        "For a remote host, run it on your own machine: tsctl --host ssh://root@HOST dashboard",
    )
    .action(async ({ open, ...flags }: { open: boolean } & Partial<ListenFlags>) => {
      // Fail now rather than in the browser if there is no cluster. Managers answer this also without a leader.
      await (await cli.quorum()).status({});
      const server = await start(cli, flags);
      cli.out.write(`${server.url}\n`);
      cli.err.write("Press Ctrl-C to end it.\n");
      if (open && flags.listen === undefined) openBrowser(cli, server.url);
      await untilAborted(cli.interrupt());
      server.close();
    });
