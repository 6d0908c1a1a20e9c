import { execFileSync } from "node:child_process";

export const openssl = (command: string, input = ""): string =>
  execFileSync("openssl", command.split(" "), { input, encoding: "utf8", stdio: "pipe" });

/** A new key and a certificate that is valid for a day, in one PEM file. */
export const selfSigned = (names: readonly string[], key = "ec -pkeyopt ec_paramgen_curve:P-256"): string => {
  const alternatives = names.map((name) => `DNS:${name}`).join();
  return openssl(
    `req -x509 -newkey ${key} -nodes -keyout - -days 1 -subj /CN=t -addext subjectAltName=${alternatives}`,
  );
};
