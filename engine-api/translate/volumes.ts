import { TswarmError } from "#base/errors.ts";
import { refuseIfSet } from "#engine-api/translate/container/unsupported-settings.ts";
import { fieldsOf } from "#engine-api/translate/fields.ts";
import { CreateVolumeRequest, type Volume } from "#proto/gen/control.ts";
import { driverProblem } from "#specs/container/volume-options.ts";

/** Docker's times of volumes are in seconds. */
const secondsText = (ms: number): string => new Date(ms).toISOString().replace(/\.\d+Z$/, "Z");

export const volumeToDocker = ({ name, driverOpts, labels, createdAt, mountpoint }: Volume) => ({
  CreatedAt: secondsText(createdAt),
  Driver: "local",
  Labels: labels,
  Mountpoint: mountpoint,
  Name: name,
  Options: driverOpts,
  Scope: "local",
});

/** Reads the body of `POST /volumes/create`. Throws `not_found` for other drivers, as Docker does. */
export const volumeFromDocker = (body: Record<string, unknown>): CreateVolumeRequest => {
  const fields = fieldsOf(body);
  const problem = driverProblem(fields.text("Driver"));
  if (problem !== undefined) throw new TswarmError("not_found", `Driver: ${problem.reason}. ${problem.remedy}.`);
  refuseIfSet(fields, "ClusterVolumeSpec", "Leave it out: each volume belongs to one node");
  return CreateVolumeRequest.fromPartial({
    name: fields.text("Name"),
    driverOpts: fields.map("DriverOpts"),
    labels: fields.map("Labels"),
  });
};
