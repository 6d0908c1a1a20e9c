// Tries the credentials for a repository in turn, until the registry accepts one.
import type { Credential } from "#base/registry-credentials.ts";
import { oneLine, RegistryFailure, refusesLogin } from "./failure.ts";

/** A helper may make a new credential each time. */
const MAX_CREDENTIALS = 5;

export type CredentialSource = (onProblem: (problem: string) => void) => AsyncIterable<Credential>;

/** Calls `work` again while it fails with `forbidden` and there is another credential. Later calls begin with the accepted one. */
export type Keyring = <T>(work: (credential: () => Promise<Credential | undefined>) => Promise<T>) => Promise<T>;

export const createKeyring = (source: CredentialSource): Keyring => {
  const problems = new Set<string>();
  let current: Promise<Credential | undefined> | undefined;

  // Each search begins anew, so that a helper can replace a credential that expires during a pull.
  const firstExcept = async (refused: readonly string[]): Promise<Credential | undefined> => {
    for await (const credential of source((problem) => problems.add(oneLine(problem))))
      if (!refused.includes(JSON.stringify(credential))) return credential;
    return undefined;
  };

  return async (work) => {
    const refused: string[] = [];
    for (;;) {
      let used: Credential | undefined;
      try {
        return await work(async () => {
          current ??= firstExcept([]);
          used = await current;
          return used;
        });
      } catch (error) {
        if (!refusesLogin(error)) throw error;
        refused.push(JSON.stringify(used));
        const next = used && refused.length < MAX_CREDENTIALS ? await firstExcept(refused) : undefined;
        if (next === undefined) {
          const failure = new RegistryFailure(
            error.code,
            [error.message, ...problems].join("; "),
            error.remedy,
            error.details,
          );
          if (used === undefined) throw failure;
          // The image may be public. If it is not, the refusal of the credential says more.
          const result = await work(async () => undefined).catch((thrown) => {
            throw thrown instanceof RegistryFailure ? failure : thrown;
          });
          current = Promise.resolve(undefined);
          return result;
        }
        current = Promise.resolve(next);
      }
    }
  };
};
