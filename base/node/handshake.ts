// A TLS handshake between a server and a client in memory, with the OpenSSL that Node exports for addons. Unlike node:tls, it is
// synchronous, and the caller sets the client's clock.
import type { KeyObject, X509Certificate } from "node:crypto";

/** Of a C object. Null if its creation has failed. */
type Pointer = bigint | null;

const bind = () => {
  // Most managers never need koffi, so it is loaded on first use.
  const koffi: typeof import("koffi") = process.getBuiltinModule("node:module").createRequire(import.meta.url)("koffi");
  const program = koffi.load(null);
  const func = (prototype: string) => program.func(prototype);
  return {
    clearErrors: func("void ERR_clear_error()"),
    firstError: func("ulong ERR_peek_error()"),
    errorText: func("const char *ERR_reason_error_string(ulong error)"),
    verifyText: func("const char *X509_verify_cert_error_string(long result)"),
    newPipe: func("int BIO_new_bio_pair(_Out_ void **a, size_t size_a, _Out_ void **b, size_t size_b)"),
    freePipe: func("int BIO_free(void *end)"),
    write: func("int BIO_write(void *end, void *bytes, int length)"),
    readKey: func("void *d2i_PrivateKey_bio(void *end, void *key)"),
    freeKey: func("void EVP_PKEY_free(void *key)"),
    readCertificate: func("void *d2i_X509_bio(void *end, void *certificate)"),
    freeCertificate: func("void X509_free(void *certificate)"),
    flags: func("uint32_t X509_get_extension_flags(void *certificate)"),
    keyUsage: func("uint32_t X509_get_key_usage(void *certificate)"),
    signature: func("int X509_get_signature_info(void *certificate, void *md, void *pk, _Out_ int *bits, void *flags)"),
    method: func("void *TLS_method()"),
    newContext: func("void *SSL_CTX_new(void *method)"),
    freeContext: func("void SSL_CTX_free(void *context)"),
    setSecurityLevel: func("void SSL_CTX_set_security_level(void *context, int level)"),
    control: func("long SSL_CTX_ctrl(void *context, int command, long number, void *argument)"),
    useKey: func("int SSL_CTX_use_PrivateKey(void *context, void *key)"),
    useCertificate: func("int SSL_CTX_use_certificate(void *context, void *certificate)"),
    store: func("void *SSL_CTX_get_cert_store(void *context)"),
    trust: func("int X509_STORE_add_cert(void *store, void *certificate)"),
    parameters: func("void *SSL_CTX_get0_param(void *context)"),
    setFlags: func("int X509_VERIFY_PARAM_set_flags(void *parameters, ulong flags)"),
    setTime: func("void X509_VERIFY_PARAM_set_time(void *parameters, int64_t seconds)"),
    newConnection: func("void *SSL_new(void *context)"),
    freeConnection: func("void SSL_free(void *connection)"),
    setPipe: func("void SSL_set_bio(void *connection, void *input, void *output)"),
    connect: func("int SSL_connect(void *connection)"),
    accept: func("int SSL_accept(void *connection)"),
    verifyResult: func("long SSL_get_verify_result(void *connection)"),
  };
};

type Library = ReturnType<typeof bind>;
let library: Library | undefined;

// openssl/ssl.h, sslerr.h, x509v3.h, x509_vfy.h
const SSL_CTRL_CHAIN_CERT = 89;
const SSL_CTRL_SET_SIGALGS_LIST = 98;
const SSL_R_KEY_TOO_SMALL = [397, 399];
const ERR_REASON_MASK = 0x7f_ffff;
const EXFLAG_SS = 0x2000;
const KU_DIGITAL_SIGNATURE = 0x80;
const X509_V_FLAG_PARTIAL_CHAIN = 0x8_0000;

/** That of Debian, and the strength that it requires. */
const SECURITY = { level: 2, bits: 112 } as const;
/** What OpenSSL 3.0 offers in TLS 1.3. Node's version knows more than the proxies and clients of Debian 12. */
const SIGNATURES =
  `ecdsa_secp256r1_sha256 ecdsa_secp384r1_sha384 ecdsa_secp521r1_sha512 ed25519 ed448 rsa_pss_rsae_sha256
  rsa_pss_pss_sha256 rsa_pss_pss_sha384 rsa_pss_pss_sha512`.replace(/\s+/g, ":");
const PIPE_BYTES = 64 << 10;
/** A handshake takes two turns of each side, or three if the server asks for another key share. */
const MOST_TURNS = 3;

export type Handshake = {
  readonly key: KeyObject;
  /** What the server sends, with the key's certificate first. */
  readonly chain: readonly X509Certificate[];
  /** The only certificate that the client trusts. It need not be a root. */
  readonly trusted: X509Certificate;
  /** The client's clock, in ms. */
  readonly now: number;
};

export type HandshakeFailure =
  /** `weak`: a key or signature in the chain. `usage`: the certificate does not allow its key to sign. */
  | { readonly kind: "weak" | "usage" }
  /** `key`: the server can't load or use the key. `chain`: the client refuses the certificates. `text` is OpenSSL's reason. */
  | { readonly kind: "key" | "chain"; readonly text: string };

const newPipe = (ssl: Library): [Pointer, Pointer] => {
  const [a, b]: [[Pointer], [Pointer]] = [[null], [null]];
  ssl.newPipe(a, PIPE_BYTES, b, PIPE_BYTES);
  return [a[0], b[0]];
};

const decode = (ssl: Library, der: Buffer, read: Library["readKey"]): Pointer => {
  const ends = newPipe(ssl);
  ssl.write(ends[0], der, der.length);
  const object = read(ends[1], null);
  for (const end of ends) ssl.freePipe(end);
  return object;
};

/** OpenSSL 3.0 refuses to load such a certificate, even if clients would ignore it. Node's version loads it. */
const hasWeakSignature = (ssl: Library, certificate: Pointer): boolean => {
  if (ssl.flags(certificate) & EXFLAG_SS) return false;
  const bits: [number] = [0];
  return !ssl.signature(certificate, null, null, bits, null) || bits[0] < SECURITY.bits;
};

const keyFailure = (ssl: Library): HandshakeFailure => {
  const error = Number(ssl.firstError());
  if (SSL_R_KEY_TOO_SMALL.includes(error & ERR_REASON_MASK)) return { kind: "weak" };
  return { kind: "key", text: ssl.errorText(error) ?? "no reason" };
};

const exchange = (ssl: Library, serverContext: Pointer, clientContext: Pointer): HandshakeFailure | undefined => {
  using cleanup = new DisposableStack();
  const server = cleanup.adopt(ssl.newConnection(serverContext), ssl.freeConnection);
  const client = cleanup.adopt(ssl.newConnection(clientContext), ssl.freeConnection);
  // The connections free their ends.
  const [serverEnd, clientEnd] = newPipe(ssl);
  ssl.setPipe(server, serverEnd, serverEnd);
  ssl.setPipe(client, clientEnd, clientEnd);
  for (let turn = 0; turn < MOST_TURNS; turn++) {
    if (ssl.connect(client) === 1) {
      const result = ssl.verifyResult(client);
      return result === 0 ? undefined : { kind: "chain", text: ssl.verifyText(result) };
    }
    // Each call clears the errors of the one before.
    if (ssl.firstError() !== 0) break;
    ssl.accept(server);
    if (ssl.firstError() !== 0) break;
  }
  return keyFailure(ssl);
};

/** Undefined if the client accepts the server. It does not check the server's name. */
export const handshake = ({ key, chain, trusted, now }: Handshake): HandshakeFailure | undefined => {
  library ??= bind();
  const ssl = library;
  using cleanup = new DisposableStack();
  // Node shares the thread's queue of errors.
  ssl.clearErrors();
  cleanup.defer(ssl.clearErrors);
  const load = ({ raw }: X509Certificate): Pointer =>
    cleanup.adopt(decode(ssl, raw, ssl.readCertificate), ssl.freeCertificate);
  const newContext = (): Pointer => {
    const context = cleanup.adopt(ssl.newContext(ssl.method()), ssl.freeContext);
    ssl.setSecurityLevel(context, SECURITY.level);
    return context;
  };

  const certificates = chain.map(load);
  const privateKey = cleanup.adopt(decode(ssl, key.export({ type: "pkcs8", format: "der" }), ssl.readKey), ssl.freeKey);
  if ([privateKey, ...certificates].includes(null)) return keyFailure(ssl);
  if (certificates.some((certificate) => hasWeakSignature(ssl, certificate))) return { kind: "weak" };
  const [leaf, ...others] = certificates;
  // OpenSSL's clients overlook this. Browsers and GnuTLS don't.
  if (!(ssl.keyUsage(leaf) & KU_DIGITAL_SIGNATURE)) return { kind: "usage" };

  const server = newContext();
  const isLoaded =
    ssl.useCertificate(server, leaf) &&
    ssl.useKey(server, privateKey) &&
    others.every((certificate) => ssl.control(server, SSL_CTRL_CHAIN_CERT, 1, certificate));
  if (!isLoaded) return keyFailure(ssl);

  const client = newContext();
  ssl.control(client, SSL_CTRL_SET_SIGALGS_LIST, 0, Buffer.from(`${SIGNATURES}\0`));
  ssl.trust(ssl.store(client), load(trusted));
  ssl.setFlags(ssl.parameters(client), X509_V_FLAG_PARTIAL_CHAIN);
  ssl.setTime(ssl.parameters(client), Math.floor(now / 1000));
  return exchange(ssl, server, client);
};
