// A real registry for tests: Debian's docker-registry.
import { type ChildProcess, execFileSync, spawn } from "node:child_process";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { gzipSync } from "node:zlib";
import { unpackPackage } from "#base/testing/debian-package.ts";
import { freePort } from "#base/testing/free-port.ts";
import { configOf, digestOf } from "./testdata-archives.ts";

/** The port in a network namespace, where no other program uses it. */
const PORT = 5000;

/** The user "joe" with the password "secret", from `htpasswd -B`. */
const HTPASSWD = "joe:$2y$05$18TK57QFm6UgO6f/izqLAOsRYQDuPofZQb.6yQNQYEvTUuOlUEdlu\n";

/** Creates a CA, and a certificate of it for an IP address. */
const createCertificate = (folder: string, address: string): void => {
  const openssl = (...args: string[]) => execFileSync("openssl", args, { cwd: folder, stdio: "ignore" });
  const key = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"];
  openssl("req", "-x509", ...key, "-keyout", "ca.key", "-out", "ca.crt", "-days", "2", "-subj", "/CN=test CA");
  openssl("req", ...key, "-keyout", "server.key", "-out", "server.csr", "-subj", "/CN=registry");
  writeFileSync(join(folder, "names"), `subjectAltName=IP:${address}`);
  const signer = ["-CA", "ca.crt", "-CAkey", "ca.key", "-CAcreateserial", "-days", "2", "-extfile", "names"];
  openssl("x509", "-req", "-in", "server.csr", ...signer, "-out", "server.crt");
};

export type RegistryServer = {
  /** "host:port", the first part of image names. */
  readonly host: string;
  /** The file with the certificate of the CA. Only exists if the registry is protected. */
  readonly caFile: string;
  /** The requests that the registry has answered, such as "GET /v2/web/blobs/sha256:…". */
  requests(): readonly string[];
  close(): void;
};

/**
 * Starts a registry with the images in `data`.
 * @param netns the network namespace that has the address, if it is not this one
 * @param isProtected use TLS, and require the user "joe" with the password "secret"
 */
export const startRegistry = async (
  data: string,
  { address = "127.0.0.1", isProtected = false, netns = "" } = {},
): Promise<RegistryServer> => {
  const program = join(unpackPackage("docker-registry"), "usr/bin/docker-registry");
  const folder = mkdtempSync(join(tmpdir(), "tswarm-registry-"));
  const host = `${address}:${netns === "" ? await freePort(address) : PORT}`;
  if (isProtected) createCertificate(folder, address);
  writeFileSync(join(folder, "users"), HTPASSWD);
  const http = isProtected
    ? { addr: host, tls: { certificate: join(folder, "server.crt"), key: join(folder, "server.key") } }
    : { addr: host };
  const auth = isProtected ? { auth: { htpasswd: { realm: "test", path: join(folder, "users") } } } : {};
  const config = { version: 0.1, storage: { filesystem: { rootdirectory: data } }, http, ...auth };
  // YAML is a superset of JSON.
  writeFileSync(join(folder, "config.yml"), JSON.stringify(config));
  const command = [...(netns === "" ? [] : ["ip", "netns", "exec", netns]), program, "serve"];
  const server: ChildProcess = spawn(command[0]!, [...command.slice(1), join(folder, "config.yml")]);
  const lines: string[] = [];
  server.stdout!.on("data", (chunk) => lines.push(String(chunk)));
  await new Promise<void>((resolve, reject) => {
    server.once("exit", (code) => reject(new Error(`docker-registry ended with exit code ${code}`)));
    server.stderr!.on("data", (chunk) => {
      if (String(chunk).includes("listening on")) resolve();
    });
  });
  return {
    host,
    caFile: join(folder, "ca.crt"),
    requests: () => [...lines.join("").matchAll(/"((?:GET|PUT|HEAD) \S+) HTTP/g)].map((match) => match[1]!),
    close() {
      server.kill("SIGKILL");
      rmSync(folder, { recursive: true, force: true });
    },
  };
};

/** Uploads content to a registry without protection, and returns its digest. */
const upload = async (host: string, repository: string, content: Uint8Array): Promise<string> => {
  const started = await fetch(`http://${host}/v2/${repository}/blobs/uploads/`, { method: "POST" });
  const digest = digestOf(content);
  const place = `${started.headers.get("location")}&digest=${digest}`;
  const { status } = await fetch(place, { method: "PUT", body: Buffer.from(content) });
  if (status !== 201) throw new Error(`the registry did not accept the blob: ${status}`);
  return digest;
};

const putManifest = async (host: string, repository: string, tag: string, manifest: object): Promise<string> => {
  const body = JSON.stringify(manifest);
  const { mediaType } = manifest as { mediaType: string };
  const headers = { "content-type": mediaType };
  const answer = await fetch(`http://${host}/v2/${repository}/manifests/${tag}`, { method: "PUT", body, headers });
  if (answer.status !== 201) throw new Error(`the registry did not accept the manifest: ${await answer.text()}`);
  return digestOf(Buffer.from(body));
};

/**
 * Adds an image with the given layers to a registry without protection, in Docker's format of manifests. Returns its
 * digest.
 */
export const publish = async (
  host: string,
  repository: string,
  tag: string,
  layers: readonly Uint8Array[],
): Promise<string> => {
  const describe = async (mediaType: string, content: Uint8Array) => ({
    mediaType: `application/vnd.docker.${mediaType}`,
    size: content.length,
    digest: await upload(host, repository, content),
  });
  const config = configOf(layers, { Cmd: ["/bin/true"], Healthcheck: { Test: ["NONE"] } });
  const packed: object[] = [];
  for (const layer of layers) packed.push(await describe("image.rootfs.diff.tar.gzip", gzipSync(layer)));
  const mediaType = "application/vnd.docker.distribution.manifest.v2+json";
  const manifest = { schemaVersion: 2, mediaType, config: await describe("container.image.v1+json", config) };
  return putManifest(host, repository, tag, { ...manifest, layers: packed });
};

/** Adds an index with an image for this architecture and one for another. Returns the digest of the index. */
export const publishIndex = async (
  host: string,
  repository: string,
  tag: string,
  layers: readonly Uint8Array[],
): Promise<string> => {
  const architecture = process.arch === "x64" ? "amd64" : process.arch;
  const describe = async (platform: string, content: readonly Uint8Array[]) => {
    const digest = await publish(host, repository, `${tag}-${platform}`, content);
    const answer = await fetch(`http://${host}/v2/${repository}/manifests/${digest}`, {
      headers: { accept: "application/vnd.docker.distribution.manifest.v2+json" },
    });
    const size = (await answer.arrayBuffer()).byteLength;
    const mediaType = "application/vnd.docker.distribution.manifest.v2+json";
    return { mediaType, size, digest, platform: { architecture: platform, os: "linux" } };
  };
  const manifests = [await describe("s390x", layers.slice(0, 1)), await describe(architecture, layers)];
  const mediaType = "application/vnd.docker.distribution.manifest.list.v2+json";
  return putManifest(host, repository, tag, { schemaVersion: 2, mediaType, manifests });
};
