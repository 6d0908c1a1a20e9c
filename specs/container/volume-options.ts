// The driver options of volumes, which are those of Docker's driver "local". They describe a filesystem that is mounted
// while tasks use the volume.
import { type Problem, throwIfInvalid } from "#base/errors.ts";
import type { CreateVolumeRequest } from "#proto/gen/control.ts";
import { coded } from "#proto/model/reasons.ts";
import { checkAllFields } from "#specs/all-fields.ts";
import { Issues } from "#specs/issues.ts";

const KNOWN = new Set(["type", "device", "o"]);

/** Refuses other drivers, because volumes exist only on the nodes. */
export const driverProblem = (driver: string): Problem | undefined =>
  driver === "" || driver === "local"
    ? undefined
    : { reason: `there is no volume driver "${driver}"`, remedy: "Use local, with the options type, device and o" };

/** Adds an issue for each unknown or missing option. */
export const checkVolumeOptions = (issues: Issues, at: string, options: Readonly<Record<string, string>>): void => {
  const given = Object.keys(options);
  for (const name of given)
    issues.check(
      KNOWN.has(name),
      `${at}.${name}`,
      coded("unknown_volume_option", { name }),
      "Use type, device and o, as for mount(8)",
    );
  for (const name of ["type", "device"])
    issues.check(
      given.length === 0 || (options[name] ?? "") !== "",
      `${at}.${name}`,
      coded("missing_volume_option", { name }),
      "Specify type and device, such as type=nfs, device=:/export and o=addr=10.0.0.5",
    );
};

/** Throws `invalid` with every issue of a request. The node checks the name. */
export const checkVolume = (request: CreateVolumeRequest): void => {
  checkAllFields("The volume", request);
  const issues = new Issues();
  checkVolumeOptions(issues, "driverOpts", request.driverOpts);
  throwIfInvalid("The volume", issues.list);
};
