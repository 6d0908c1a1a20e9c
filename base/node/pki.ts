// Keys and X.509 certificates of a cluster, all with P-256 keys. The CA signs the certificates of the nodes. Their
// subject contains the node id (CN), the cluster id (O) and the role (OU), so that both ends of a connection can
// identify each other. The name of a CA is derived from its key and therefore unique. During a CA rotation two CAs are
// trusted, and TLS finds the issuer of a certificate by name. This module reads certificates, and x509.ts creates them.
import { createHash, randomBytes, X509Certificate } from "node:crypto";

/** Hexadecimal digits after the time in a serial number. */
const RANDOM_DIGITS = 16;

export type CertificateRole = "manager" | "worker";
export type KeyAndCertificate = { readonly keyPem: string; readonly certificatePem: string };

/** The DNS name in all certificates of a role. Clients verify it instead of a host name. */
export const serverName = (role: CertificateRole): string => `tswarm-${role}`;

export type Subject = { readonly nodeId: string; readonly clusterId: string; readonly role: CertificateRole };

/**
 * Returns a serial number in hex: the time of issue, which `notBefore` does not contain, and 64 random bits. RFC 5280
 * section 4.1.2.2 requires it to be unique.
 */
export const newSerialNumber = (now: number): string =>
  now.toString(16).padStart(12, "0") + randomBytes(RANDOM_DIGITS / 2).toString("hex");

/** Returns the SHA-256 of the certificate's DER, in hex. Join tokens contain the digest of the CA certificate. */
export const certificateDigest = (certificatePem: string): string =>
  createHash("sha256").update(new X509Certificate(certificatePem).raw).digest("hex");

/** In the year 2109. A serial number with a later time is a random one. */
const LATEST_ISSUE = 2 ** 42;

/**
 * Returns when a certificate was issued (ms), from its serial number in hex. A certificate with a random serial number gets 0.
 * So it is older than all others, void after any change of its node's role, and due for renewal.
 */
export const issuedAt = (serialNumber: string): number => {
  const time = Number.parseInt(serialNumber.slice(0, -RANDOM_DIGITS), 16);
  return time < LATEST_ISSUE ? time : 0;
};

/** Parses a distinguished name in the form that Node uses, "CN=a\nO=b". */
const nameFields = (name: string): ReadonlyMap<string, string> =>
  new Map(name.split("\n").map((line) => line.split("=", 2) as [string, string]));

export type CaDetails = {
  /** Common name, which is the issuer in the certificates that this CA signs. */
  readonly name: string;
  /** ms */
  readonly notBefore: number;
  readonly notAfter: number;
};

/** Reads the first CA certificate in `certificatesPem`. */
export const readCa = (certificatesPem: string): CaDetails => {
  const { subject, validFrom, validTo } = new X509Certificate(certificatesPem);
  return { name: nameFields(subject).get("CN") ?? "", notBefore: Date.parse(validFrom), notAfter: Date.parse(validTo) };
};

/** Splits a PEM file that contains several certificates. */
export const splitCertificates = (certificatesPem: string): string[] =>
  certificatesPem.match(/-----BEGIN CERTIFICATE-----[^-]*-----END CERTIFICATE-----\n?/g) ?? [];

/** Returns the common names of all CAs in a PEM file. */
export const caNames = (certificatesPem: string): string[] =>
  splitCertificates(certificatesPem).map((certificate) => readCa(certificate).name);

export type CertificateDetails = Subject & {
  /** Common name of the CA that signed the certificate. */
  readonly issuer: string;
  /** ms */
  readonly issuedAt: number;
  readonly notAfter: number;
};

/** Reads a node's certificate. CA certificates after it are ignored. */
export const readCertificate = (certificatePem: string): CertificateDetails => {
  const certificate = new X509Certificate(certificatePem);
  const fields = nameFields(certificate.subject);
  return {
    nodeId: fields.get("CN") ?? "",
    clusterId: fields.get("O") ?? "",
    role: fields.get("OU") === serverName("manager") ? "manager" : "worker",
    issuer: nameFields(certificate.issuer).get("CN") ?? "",
    issuedAt: issuedAt(certificate.serialNumber),
    notAfter: Date.parse(certificate.validTo),
  };
};
