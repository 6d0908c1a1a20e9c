// Compares tswarm's seccomp filter with a release of Docker's default profile (moby/profiles, seccomp/default.json):
//   node node-agent/containers/runtime/testing/compare-seccomp.ts PATH/default.json
// Prints the rules that differ, and the fingerprint of that release, which seccomp.test.ts compares with the filter's.
import { createHash } from "node:crypto";
import { readFileSync } from "node:fs";
import { ALL_CAPABILITIES } from "../oci/capabilities.ts";
import { defaultSeccomp, type SyscallRule } from "../oci/seccomp.ts";

type Arch = "x64" | "arm64";
type RulesFor = (arch: Arch, capabilities: readonly string[]) => readonly SyscallRule[];

/** When a rule of the profile applies. `minKernel` is ignored: all its values are older than Debian 12's kernel. */
type Scope = { readonly arches?: readonly string[]; readonly caps?: readonly string[] };
type ProfileRule = SyscallRule & { readonly includes?: Scope; readonly excludes?: Scope };

const PROFILE_ARCH = { x64: "amd64", arm64: "arm64" } as const;

const rulesOfProfile =
  (profile: readonly ProfileRule[]): RulesFor =>
  (arch, capabilities) =>
    profile.filter(({ includes = {}, excludes = {} }) => {
      const isHere = ({ arches = [] }: Scope) => arches.includes(PROFILE_ARCH[arch]);
      if ((includes.arches && !isHere(includes)) || isHere(excludes)) return false;
      return (
        (includes.caps ?? []).every((name) => capabilities.includes(name)) &&
        !(excludes.caps ?? []).some((name) => capabilities.includes(name))
      );
    });

/**
 * One line per system call and condition: for each architecture, without capabilities and with each single capability.
 */
const linesOf = (rulesFor: RulesFor): Set<string> => {
  const lines = new Set<string>();
  for (const arch of ["x64", "arm64"] as const)
    for (const capabilities of [[], ...ALL_CAPABILITIES.map((name) => [name])])
      for (const { names, action, errnoRet = "", args = [] } of rulesFor(arch, capabilities)) {
        const conditions = args.map((a) => `arg${a.index} ${a.op} ${a.value} ${a.valueTwo ?? 0}`).join(", ");
        for (const name of names) lines.add(`${arch} ${capabilities} ${name}: ${action} ${errnoRet} ${conditions}`);
      }
  return lines;
};

const ours: RulesFor = (arch, capabilities) => defaultSeccomp(arch, capabilities).syscalls;

/** A hash of the filter's effect. It does not depend on the order and grouping of the rules. */
export const fingerprint = (rulesFor: RulesFor = ours): string =>
  createHash("sha256")
    .update([...linesOf(rulesFor)].sort().join("\n"))
    .digest("hex");

if (import.meta.main) {
  const { syscalls } = JSON.parse(readFileSync(process.argv[2]!, "utf8")) as { syscalls: ProfileRule[] };
  const theirs = rulesOfProfile(syscalls);
  const [here, there] = [linesOf(ours), linesOf(theirs)];
  const print = (what: string, lines: ReadonlySet<string>, others: ReadonlySet<string>) => {
    const different = [...lines].filter((line) => !others.has(line));
    // Print each call and condition once: most do not depend on capabilities.
    const rules = new Set(different.map((line) => line.slice(line.indexOf(" ", line.indexOf(" ") + 1))));
    for (const rule of rules) console.log(`${what} ${rule}`);
  };
  print("missing here:", there, here);
  print("only here:", here, there);
  console.log(`fingerprint of the release: ${fingerprint(theirs)}`);
}
