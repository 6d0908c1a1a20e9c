// Compares the managers' verdicts on users' certificates with what curl gets from HAProxy.
import { execFileSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { servedPem } from "#base/node/key-and-chain.ts";
import { resolveCertificates } from "#control-plane/operations/routes/certificates.ts";
import { Site, service } from "#node-agent/ingress/proxy/haproxy/testing/site.ts";

const HOST = "shop.example.test";
const DAY_MS = 86_400_000;
const curve = (name: string): string => `ec -pkeyopt ec_paramgen_curve:${name}`;
const EXPIRED = { days: [-20, -10] } as const;
const FUTURE = { days: [30, 60] } as const;

type Issued = { readonly name: string; readonly key: string; readonly pem: string };
type Options = {
  /** Absent: self-signed. */
  readonly by?: Issued;
  /** Another certificate with the name and key of this one. */
  readonly copyOf?: Issued;
  readonly name?: string;
  readonly keyType?: string;
  readonly digest?: string;
  /** Begin and end, from now. */
  readonly days?: readonly [number, number];
  readonly extensions?: readonly string[];
};

const CONFIG = `[ca]
default_ca = own
[own]
database = index
serial = serial
new_certs_dir = .
policy = any
[any]
commonName = supplied
`;

let folder: string;
let count = 0;

const issue = (options: Options): Issued => {
  const { by, copyOf, keyType = curve("P-256"), digest = "sha256", days = [-1, 90], extensions = [] } = options;
  const name = copyOf?.name ?? options.name ?? `name${++count}`;
  const openssl = (line: string) => execFileSync("openssl", line.split(" "), { cwd: folder, stdio: "pipe" });
  const files = { config: CONFIG, index: "", extensions: extensions.join("\n"), key: copyOf?.key ?? "" };
  for (const [file, text] of Object.entries({ ...files, issuer: by ? by.key + by.pem : "" }))
    writeFileSync(join(folder, file), text);
  openssl(`req -new ${copyOf ? "-key" : `-newkey ${keyType} -nodes -keyout`} key -subj /CN=${name} -out request`);
  const [start, end] = days.map((n) => new Date(Date.now() + n * DAY_MS).toISOString().replace(/[-T:]|\.\d+/g, ""));
  const signer = by ? "-cert issuer -keyfile issuer" : "-selfsign -keyfile key";
  const content = `-in request -extfile extensions -md ${digest} -startdate ${start} -enddate ${end}`;
  const pem = String(openssl(`ca -batch -notext -rand_serial -config config ${signer} ${content}`));
  return { name, key: readFileSync(join(folder, "key"), "utf8"), pem };
};

const ca = (options: Options = {}): Issued =>
  issue({ ...options, extensions: ["basicConstraints=critical,CA:true", ...(options.extensions ?? [])] });
const leaf = (options: Options = {}): Issued =>
  issue({ ...options, extensions: [`subjectAltName=DNS:${HOST}`, ...(options.extensions ?? [])] });

/** The file has the key of its first certificate. curl trusts only `trusted`. */
type Sample = { readonly file: readonly Issued[]; readonly trusted: Issued; readonly host?: string };

let root: Issued;

const alone = (options: Options): Sample => ({ file: [leaf({ by: root, ...options })], trusted: root });
const having = (...extensions: string[]): Sample => alone({ extensions });
const selfSigned = (options: Options): Sample => {
  const own = leaf(options);
  return { file: [own], trusted: own };
};
const below = (options: Options, ...others: Issued[]): Sample => {
  const intermediate = ca({ by: root, ...options });
  return { file: [leaf({ by: intermediate }), intermediate, ...others], trusted: root };
};
const belowTwo = (options: Options, ...others: Issued[]): Sample => {
  const upper = ca({ by: root, ...options });
  return below({ by: upper }, upper, ...others);
};
const crossSigned = (options: Options, withOldRoot = false): Sample => {
  const old = ca(EXPIRED);
  return below({}, ca({ copyOf: root, by: old, ...options }), ...(withOldRoot ? [old] : []));
};
/** An empty list of signed certificate timestamps. */
const TRANSPARENCY = "1.3.6.1.4.1.11129.2.4.2=DER:04020000";

const GOOD: Record<string, () => Sample> = {
  "a self-signed certificate": () => selfSigned({}),
  "a self-signed certificate with SHA-1": () => selfSigned({ digest: "sha1" }),
  "a certificate of a private CA, without the root": () => alone({}),
  "the form of Cloudflare's origin certificates": () =>
    alone({
      keyType: "rsa:2048",
      days: [-1, 5_475],
      extensions: [
        "subjectAltName=DNS:*.example.test,DNS:example.test",
        "basicConstraints=critical,CA:false",
        "keyUsage=critical,digitalSignature,keyEncipherment",
        "extendedKeyUsage=clientAuth,serverAuth",
      ],
    }),
  "an intermediate": () => below({}),
  "two intermediates and the root": () => belowTwo({}, root),
  "a further certificate that no client needs": () => below({}, ca(EXPIRED)),
  "an expired cross-signed root": () => crossSigned(EXPIRED),
  "an expired cross-signed root and its expired issuer": () => crossSigned(EXPIRED, true),
  "an expired and a renewed intermediate": () => {
    const { file, trusted } = below(EXPIRED);
    return { file: [...file, ca({ copyOf: file[1], by: root })], trusted };
  },
  "a root with SHA-1": () => {
    const old = ca({ digest: "sha1" });
    return { ...below({ by: old }, old), trusted: old };
  },
  "name constraints that permit the host": () =>
    below({ extensions: ["nameConstraints=critical,permitted;DNS:example.test"] }),
  "an unknown extension": () => having("1.2.3.4=DER:0500"),
  "P-384": () => alone({ keyType: curve("P-384") }),
  "P-521": () => alone({ keyType: curve("P-521") }),
  Ed25519: () => alone({ keyType: "ed25519" }),
  "RSA-PSS": () => alone({ keyType: "rsa-pss" }),
};

const WEAK = /has a weak key or signature/;
const NO_HANDSHAKE = /has a key with which a TLS handshake fails/;
const NO_ISSUER = /has a chain without the certificate's issuer "name\d+"/;

const BAD: Record<string, [RegExp, () => Sample]> = {
  "a certificate that is not yet valid": [/a certificate that is not valid before \d{4}-/, () => alone(FUTURE)],
  "an expired certificate": [/a certificate that expired at \d{4}-/, () => alone(EXPIRED)],
  "an expired intermediate": [/CA certificate "name\d+" that expired at/, () => below(EXPIRED)],
  "an intermediate that is not yet valid": [/CA certificate .* not valid before/, () => below(FUTURE)],
  "an expired upper intermediate": [/CA certificate .* expired/, () => belowTwo(EXPIRED, root)],
  "an expired root": [
    /CA certificate .* expired/,
    () => {
      const old = ca(EXPIRED);
      return { ...below({ by: old }, old), trusted: old };
    },
  ],
  "SHA-1": [WEAK, () => alone({ digest: "sha1" })],
  "SHA-1 in an intermediate": [WEAK, () => below({ digest: "sha1" })],
  "SHA-1 in a cross-signed root": [WEAK, () => crossSigned({ digest: "sha1" })],
  "RSA with 1024 bits": [WEAK, () => selfSigned({ keyType: "rsa:1024" })],
  "RSA with 1024 bits in an intermediate": [WEAK, () => below({ keyType: "rsa:1024" })],
  "P-224": [NO_HANDSHAKE, () => alone({ keyType: curve("P-224") })],
  secp256k1: [NO_HANDSHAKE, () => alone({ keyType: curve("secp256k1") })],
  Brainpool: [NO_HANDSHAKE, () => alone({ keyType: curve("brainpoolP256r1") })],
  "a wrong intermediate": [NO_ISSUER, () => ({ file: [below({}).file[0], ca({ by: root })], trusted: root })],
  "an intermediate with the right name and another key": [
    NO_ISSUER,
    () => {
      const [own, { name }] = below({}).file;
      return { file: [own, ca({ by: root, name })], trusted: root };
    },
  ],
  "the root instead of the intermediate": [NO_ISSUER, () => ({ file: [below({}).file[0], root], trusted: root })],
  "a public certificate without its intermediate": [
    /lacks the intermediate certificate "name\d+"/,
    () => alone({ by: ca({ by: root }), extensions: [TRANSPARENCY] }),
  ],
  "an issuer that is no CA": [/clients refuse/, () => below({ extensions: ["basicConstraints=CA:false"] })],
  "an issuer that may not sign certificates": [/clients refuse/, () => below({ extensions: ["keyUsage=cRLSign"] })],
  "a path that is too long": [
    /path length/,
    () => belowTwo({ extensions: ["basicConstraints=critical,CA:true,pathlen:0"] }),
  ],
  "a certificate only for clients": [/purpose/, () => having("extendedKeyUsage=clientAuth")],
  "a self-signed one only for clients": [/purpose/, () => selfSigned({ extensions: ["extendedKeyUsage=clientAuth"] })],
  "an intermediate only for clients": [/purpose/, () => below({ extensions: ["extendedKeyUsage=clientAuth"] })],
  "a key that may only sign certificates": [/forbids signing/, () => having("keyUsage=critical,keyCertSign")],
  "a critical unknown extension": [/critical extension/, () => having("1.2.3.4=critical,DER:0500")],
  "one in an intermediate": [/critical extension/, () => below({ extensions: ["1.2.3.4=critical,DER:0500"] })],
  "name constraints for other hosts": [
    /subtree/,
    () => below({ extensions: ["nameConstraints=critical,permitted;DNS:other.test"] }),
  ],
  "a wildcard for a top-level domain": [
    /wildcard for a whole top-level domain/,
    () => ({ ...having("subjectAltName=DNS:*.test"), host: "shop.test" }),
  ],
};

describe("own certificates", () => {
  let site: Site;
  before(async () => {
    folder = mkdtempSync(join(tmpdir(), "tswarm-certificates-"));
    root = ca();
    site = new Site();
    await site.open({});
  });
  after(async () => {
    await site.remove();
    rmSync(folder, { recursive: true });
  });

  const dataOf = ({ file }: Sample): Buffer => Buffer.from(file[0].key + file.map(({ pem }) => pem).join(""));

  const check = (sample: Sample): void => {
    const tx = { fileByName: () => ({ id: "id", spec: { data: dataOf(sample) } }) };
    resolveCertificates(tx, [{ host: sample.host ?? HOST, certificate: "tls" }], [], Date.now());
  };

  /** The status of the answer. "000" if there is none. */
  const visit = async (sample: Sample, ...flags: string[]): Promise<string> => {
    const { host = HOST, trusted } = sample;
    const own = { id: "own", pem: servedPem(dataOf(sample)), challenges: [] };
    // A proxy keeps the former certificate if it can't load the new one.
    await site.update({ web: undefined }, { own: undefined });
    await site.update({ web: service([2], { host, certificateId: "own" }) }, { own });
    writeFileSync(join(folder, "trusted"), trusted.pem);
    const options = ["-so", "/dev/null", "-w", "%{http_code}", "--cacert", join(folder, "trusted"), ...flags];
    return site.run(["curl", ...options, "--connect-to", "::127.0.0.1:", `https://${host}/`]);
  };

  for (const [name, create] of Object.entries(GOOD))
    it(`are accepted with ${name}`, async () => {
      const sample = create();
      expect(await visit(sample)).to.equal("200");
      check(sample);
    });

  for (const [name, [reason, create]] of Object.entries(BAD))
    it(`are refused with ${name}`, async () => {
      const sample = create();
      expect(await visit(sample)).to.equal("000");
      expect(() => check(sample)).to.throw(reason);
    });

  it("are refused with a key that is only for key agreement, which curl notices in TLS 1.2", async () => {
    const sample = having("keyUsage=critical,keyAgreement");
    expect(await visit(sample, "--tls-max", "1.2")).to.equal("000");
    expect(() => check(sample)).to.throw("forbids signing");
  });

  it("may begin a few minutes from now, which hides no other problem", () => {
    const inMinutes = (minutes: number): Options => ({ days: [minutes / 1_440, 1] });
    check(alone(inMinutes(4)));
    expect(() => check(alone(inMinutes(10)))).to.throw("not valid before");
    expect(() => check(alone({ ...inMinutes(4), extensions: ["extendedKeyUsage=clientAuth"] }))).to.throw("purpose");
  });
});
