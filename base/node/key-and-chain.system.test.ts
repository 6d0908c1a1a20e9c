import { expect } from "chai";
import { openssl, selfSigned } from "#base/testing/openssl-certificate.ts";
import { readCaBundle, readKeyAndChain, servedPem } from "./key-and-chain.ts";

describe("PEM files of users", () => {
  const parts = (name: string): string[] => selfSigned([name]).split(/(?=-----BEGIN)/);
  const [key, leaf] = parts("a.example.com");
  const [otherKey, other] = parts("ca.example.com");
  const plain = key + leaf + other;

  const forms: Record<string, () => string | Buffer> = {
    "the key last and the chain reversed": () => other + leaf + key,
    "a repeated certificate": () => leaf + plain,
    "no line break between files": () => key.trim() + leaf.trim() + other.trim(),
    "CRLF and byte order marks": () => `\uFEFF${key}\uFEFF${leaf}${other}`.replaceAll("\n", "\r\n"),
    "UTF-16": () => Buffer.from(`\uFEFF${plain}`, "utf16le"),
    "comments in Latin-1": () => Buffer.from(`subject=Müller-CA\n${plain}`, "latin1"),
    "spaces for line breaks": () => plain.replaceAll("\n", " "),
    "a key in SEC 1 with parameters": () => openssl("ecparam -name prime256v1") + openssl("ec", key) + leaf + other,
  };
  for (const [name, form] of Object.entries(forms))
    it(`may have ${name}`, () => expect(servedPem(Buffer.from(form()))).to.equal(plain));

  const problems: [string, () => string][] = [
    ["is not in PEM format", () => "password"],
    ["has no private key", () => leaf],
    ["has no certificate", () => key],
    ["has several private keys", () => otherKey + plain],
    ["has a key that matches none of its certificates", () => otherKey + leaf],
    ["has an encrypted key", () => openssl("pkey -aes128 -passout pass:word", key) + leaf],
    ["has an encrypted key", () => openssl("ec -aes128 -passout pass:word", key) + leaf],
    ["has a damaged private key", () => key.replace(/\n.*\n/, "\n") + leaf],
    ["has a damaged certificate (number 2)", () => plain.slice(0, -100)],
    ["has a key and a chain of more than 15000 bytes", () => selfSigned(Array(800).fill("a.example.com"))],
  ];
  for (const [reason, text] of problems)
    it(`are refused: ${reason}`, () => expect(readKeyAndChain(Buffer.from(text()))).to.include({ reason }));

  it("of a CA have only certificates", () => {
    expect(readCaBundle(`# roots\n${leaf}\n${other}`)).to.equal(leaf + other);
    expect(readCaBundle(plain)).to.include({ reason: "has a private key" });
    expect(readCaBundle("<html>")).to.include({ reason: "has no certificate" });
  });
});
