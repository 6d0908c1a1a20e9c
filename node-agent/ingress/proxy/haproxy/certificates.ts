// HAProxy's certificates: one for each host, whatever names it has. A certificate is loaded through the runtime API first, and
// gets a file only if HAProxy has accepted it. So a bad one can't prevent the start of the next process.
import { readdirSync, readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { cleanMessage } from "#base/linux/program.ts";
import { MAX_PEM_BYTES } from "#base/node/key-and-chain.ts";
import { CERTIFICATE_LIST } from "./config.ts";
import { digest } from "./entries.ts";
import { type Folder, writeShared } from "./folder.ts";
import { type Ask, run } from "./runtime-api.ts";
import { inFolder } from "./syntax.ts";

const LIST = inFolder(CERTIFICATE_LIST);
const FIRST = "first.crt";

/** A host may be too long for the name of a file. It is in the first line. */
const fileOf = (host: string): string => `${digest(host)}.pem`;

/** Only certificates and unencrypted keys, without empty lines: one would end the payload of a command. */
const cleanPem = (pem: string): string => {
  const blocks = pem.match(/-----BEGIN (CERTIFICATE|(?:RSA |EC )?PRIVATE KEY)-----[A-Za-z0-9+/=\s]+-----END \1-----/g);
  const lines = (blocks ?? []).flatMap((block) => block.split("\n")).map((line) => line.trim());
  return `${lines.filter((line) => line !== "").join("\n")}\n`;
};

export class Certificates {
  /** Why the wanted certificate is not served, by host. An earlier one stays in use. */
  readonly errors = new Map<string, string>();
  readonly #ask: Ask;
  readonly #folder: Folder;
  /** Digests by host. Empty if the process has a certificate, but the folder does not. */
  readonly #loaded = new Map<string, string>();

  constructor(ask: Ask, folder: Folder) {
    this.#ask = ask;
    this.#folder = folder;
  }

  /** The certificates in the folder, by host. */
  saved(): Map<string, string> {
    const names = readdirSync(this.#folder.path).filter((name) => name.endsWith(".pem"));
    const texts = names.map((name) => readFileSync(join(this.#folder.path, name), "utf8"));
    return new Map(texts.map((text) => [text.split("\n", 1)[0]!, text.slice(text.indexOf("\n") + 1)]));
  }

  /** Makes the next process load these saved certificates. */
  writeList(saved: ReadonlyMap<string, string>): void {
    const lines = [...saved.keys()].map((host) => `${inFolder(fileOf(host))} ${host}\n`);
    // The first line can never be removed, so it gets a copy that matches no name.
    const [first] = saved.values();
    if (first !== undefined) {
      writeShared(this.#folder, FIRST, first);
      lines.unshift(`${inFolder(FIRST)} !*\n`);
    }
    writeShared(this.#folder, CERTIFICATE_LIST, lines.join(""));
  }

  /** Finds out what the process has, and gives it the saved certificates that it lacks. Returns the hosts of both. */
  async read(): Promise<string[]> {
    rmSync(join(this.#folder.path, FIRST), { force: true });
    const saved = this.saved();
    this.#loaded.clear();
    const list = await this.#ask(`show ssl crt-list ${LIST}`);
    for (const [, host = ""] of list.matchAll(/^\S+\.pem (\S+)$/gm))
      this.#loaded.set(host, saved.has(host) ? digest(saved.get(host)!) : "");
    // An agent may have ended in the middle of a transaction, and there can be only one.
    const pending = /^\*(\S+)/m.exec(await this.#ask("show ssl cert"));
    if (pending) await this.#ask(`abort ssl cert ${pending[1]}`);
    for (const [host, pem] of saved) if (!this.#loaded.has(host)) await this.set(host, pem);
    return [...this.#loaded.keys(), ...saved.keys()];
  }

  async set(host: string, text: string): Promise<void> {
    const pem = cleanPem(text);
    const error = this.#loaded.get(host) === digest(pem) ? undefined : await this.#load(host, pem);
    if (error === undefined) this.errors.delete(host);
    else
      this.errors.set(host, `certificate: ${error}. Use a secret with an unencrypted key and its chain in PEM format.`);
  }

  async remove(host: string): Promise<void> {
    this.errors.delete(host);
    rmSync(join(this.#folder.path, fileOf(host)), { force: true });
    if (!this.#loaded.delete(host)) return;
    await run(this.#ask, `del ssl crt-list ${LIST} ${inFolder(fileOf(host))}`, /deleted in crtlist/);
    await run(this.#ask, `del ssl cert ${inFolder(fileOf(host))}`, /deleted!/);
  }

  /** Returns why it has failed. */
  async #load(host: string, pem: string): Promise<string | undefined> {
    if (!pem.includes("PRIVATE KEY-") || !pem.includes("CERTIFICATE-")) return "the key or the chain is missing";
    if (pem.length > MAX_PEM_BYTES) return `key and chain have more than ${MAX_PEM_BYTES} bytes`;
    const file = inFolder(fileOf(host));
    const isNew = !this.#loaded.has(host);
    const steps: [string, RegExp][] = [
      [`set ssl cert ${file} <<\n${pem}`, /Transaction (created|updated)/],
      [`commit ssl cert ${file}`, /Success!/],
    ];
    if (isNew) {
      steps.unshift([`new ssl cert ${file}`, /New empty|already exists/]);
      steps.push([`add ssl crt-list ${LIST} <<\n${file} ${host}\n`, /Success!/]);
    }
    for (const [command, success] of steps) {
      const answer = await this.#ask(command);
      if (success.test(answer)) continue;
      await this.#ask(`abort ssl cert ${file}`);
      if (isNew) await this.#ask(`del ssl cert ${file}`);
      return `HAProxy has refused it (${cleanMessage(answer).replaceAll(file, host)})`;
    }
    writeShared(this.#folder, fileOf(host), `${host}\n${pem}`);
    this.#loaded.set(host, digest(pem));
    return undefined;
  }
}
