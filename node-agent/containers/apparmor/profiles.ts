// Finds the AppArmor profiles of this host, and loads the default one.

import { existsSync, readFileSync } from "node:fs";
import { attempt } from "#base/attempt.ts";
import { fieldError } from "#base/errors.ts";
import { installCommand } from "#base/linux/installed-programs.ts";
import { captureProgram, cleanMessage } from "#base/linux/program.ts";
import { isInstalled } from "#base/linux/spawn.ts";
import type { Logger } from "#base/log.ts";
import { unlessMissing } from "#base/node/files.ts";
import { DEFAULT_PROFILE, UNCONFINED } from "#specs/container/apparmor.ts";
import { ABI, defaultProfile } from "./default-profile.ts";

const PARSER = "apparmor_parser";
const PARSER_LIMIT_MS = 60_000;
const IS_OFF = "AppArmor is off on this node";
const NO_PARSER = `${PARSER} is missing on this node. Run: ${installCommand(["apparmor"])}`;

/** The names of the profiles in the kernel. Undefined without AppArmor, and in a container that may not manage it. */
const loadedProfiles = (): string[] | undefined => {
  const text = unlessMissing(
    () => readFileSync("/sys/kernel/security/apparmor/profiles", "utf8"),
    ["ENOENT", "EACCES"],
  );
  return text?.split("\n").map((line) => line.replace(/ \(\w+\)$/, ""));
};

/** Why containers get no default profile on this host. "" if they do, undefined if AppArmor is off. */
export const appArmorProblem = (): string | undefined => {
  if (attempt(loadedProfiles) === undefined) return undefined;
  return isInstalled(PARSER) ? "" : NO_PARSER;
};

const loadDefault = async (): Promise<void> => {
  const input = defaultProfile(existsSync(`/etc/apparmor.d/${ABI}`));
  const signal = AbortSignal.timeout(PARSER_LIMIT_MS);
  const { code, stderr } = await captureProgram([PARSER, "--replace", "--skip-cache"], { input, signal });
  if (code === 0) return;
  const reason = `failed to load the AppArmor profile ${DEFAULT_PROFILE}: ${cleanMessage(stderr) || `exit code ${code}`}`;
  throw fieldError("unavailable", "securityOpts", reason, "Repair AppArmor on the node, or use apparmor=unconfined");
};

export class AppArmorProfiles {
  readonly #logger: Logger;
  /** The profile in the kernel may be that of an earlier version, so each agent loads it once. */
  #isCurrent = false;
  #loading: Promise<void> | undefined;
  #hasWarned = false;

  constructor(logger: Logger) {
    this.#logger = logger;
  }

  /** Returns the profile for a new container, or undefined if it runs without one. Throws if the kernel lacks it. */
  async prepare(profile = DEFAULT_PROFILE): Promise<string | undefined> {
    if (profile === UNCONFINED) return undefined;
    const loaded = loadedProfiles();
    if (profile === DEFAULT_PROFILE) return loaded && this.#prepareDefault(loaded.includes(profile));
    if (loaded === undefined) {
      this.#logger.warn("starting a container without its AppArmor profile", { profile, reason: IS_OFF });
      return undefined;
    }
    if (loaded.includes(profile)) return profile;
    const reason = `the AppArmor profile "${profile}" is not loaded on this node`;
    throw fieldError("invalid", "securityOpts", reason, `Load it there with \`${PARSER} --replace FILE\``);
  }

  async #prepareDefault(isLoaded: boolean): Promise<string | undefined> {
    if (isLoaded && this.#isCurrent) return DEFAULT_PROFILE;
    if (!isInstalled(PARSER)) {
      if (isLoaded) return DEFAULT_PROFILE;
      // Debian's kernel has AppArmor on, also on hosts that have never used it.
      if (!this.#hasWarned) this.#logger.warn("containers get no AppArmor profile", { reason: NO_PARSER });
      this.#hasWarned = true;
      return undefined;
    }
    this.#loading ??= loadDefault().finally(() => {
      this.#loading = undefined;
    });
    await this.#loading;
    this.#isCurrent = true;
    return DEFAULT_PROFILE;
  }
}
