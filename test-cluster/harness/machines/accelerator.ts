// Chooses how QEMU executes the guest's code: with KVM if that works here, otherwise in software.
import { spawnSync } from "node:child_process";
import { accessSync, constants, existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { bootFilesFolder, ensureBootFiles } from "#test-cluster/harness/machines/root-image.ts";

/** A machine grows by up to `tb-size` MiB of translated code. With much less, QEMU translates Node.js again and again. */
export const SOFTWARE = ["-accel", "tcg,tb-size=1024", "-cpu", "max"];
/** A parameter of the kernel. Programs start faster in software if their addresses are the same each time. */
export const FIXED_ADDRESSES = "norandmaps";
const KVM = ["-accel", "kvm", "-cpu", "host"];
const PROBE_MS = 10_000;

const hasDevice = (): boolean => {
  try {
    accessSync("/dev/kvm", constants.R_OK | constants.W_OK);
    return true;
  } catch {
    return false;
  }
};

/**
 * Boots the kernel without a root disk. It panics after one or two seconds if KVM works. Some nested hypervisors offer
 * /dev/kvm, but a kernel hangs in it.
 */
const bootsWithKvm = (): boolean => {
  const { kernel } = ensureBootFiles();
  const args = ["-m", "256", "-nodefaults", "-no-user-config", "-display", "none", "-no-reboot", "-serial", "stdio"];
  const { stdout } = spawnSync(
    "qemu-system-x86_64",
    [...KVM, ...args, "-kernel", kernel, "-append", "console=ttyS0 panic=-1"],
    { encoding: "utf8", stdio: ["ignore", "pipe", "ignore"], timeout: PROBE_MS, killSignal: "SIGKILL" },
  );
  return stdout.includes("Kernel panic");
};

let known: readonly string[] | undefined;

/** Returns the flags of QEMU. The answer is kept until the host boots again. */
export const accelerator = (): readonly string[] => {
  if (known !== undefined) return known;
  if (!hasDevice()) return (known = SOFTWARE);
  const boot = readFileSync("/proc/sys/kernel/random/boot_id", "utf8").trim();
  const answer = join(bootFilesFolder, `kvm.${boot}`);
  if (!existsSync(answer)) {
    const works = bootsWithKvm();
    mkdirSync(bootFilesFolder, { recursive: true });
    writeFileSync(answer, works ? "yes" : "no");
  }
  return (known = readFileSync(answer, "utf8") === "yes" ? KVM : SOFTWARE);
};

export const isEmulated = (): boolean => accelerator() === SOFTWARE;
