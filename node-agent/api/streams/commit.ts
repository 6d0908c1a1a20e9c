// Creates an image from a container, as `docker commit` does.

import { mountPointsOf } from "#node-agent/storage/container-files/mount-points.ts";
import { packFiles } from "#node-agent/storage/container-files/pack-files.ts";
import { createImage } from "#node-agent/storage/images/create-image.ts";
import { changeSettings, type ImageSettings } from "#node-agent/storage/images/image-settings.ts";
import type { ImageStore } from "#node-agent/storage/images/store.ts";
import { commandOf, environment } from "#node-agent/tasks/reconcile/container-spec.ts";
import type { OpenFiles } from "#node-agent/tasks/reconcile/open-files.ts";
import type { CommitContainer } from "#proto/gen/control.ts";
import type { HealthCheck } from "#proto/gen/types.ts";
import { expandExposed, portKey } from "#specs/network/exposed-ports.ts";

/** Those that are set. Docker stores nanoseconds. */
const healthSettings = (check: HealthCheck): Record<string, unknown> => {
  const settings = {
    Test: check.test.length > 0 && check.test,
    Interval: check.intervalMs * 1e6,
    Timeout: check.timeoutMs * 1e6,
    StartPeriod: check.startPeriodMs * 1e6,
    StartInterval: check.startIntervalMs * 1e6,
    Retries: check.retries,
  };
  return Object.fromEntries(Object.entries(settings).filter(([, value]) => value));
};

/** The settings of the image, with those that the user has given to the container. */
const settingsOf = ({ task, image }: OpenFiles, before: ImageSettings): ImageSettings => {
  const container = task.spec!.container!;
  const { entrypoint, command } = commandOf(container, image.config);
  const ports = [...expandExposed(container.exposedPorts), ...task.requestedPorts];
  const exposed = Object.fromEntries(ports.map((port) => [portKey(port), {}]));
  const anonymous = container.mounts.filter(
    ({ type, source, anonymous }) => type === "volume" && (anonymous || source === ""),
  );
  const volumes = Object.fromEntries(anonymous.map(({ target }) => [target, {}]));
  return {
    ...before,
    ...(anonymous.length > 0 && { Volumes: { ...before.Volumes, ...volumes } }),
    ...(container.health && { Healthcheck: { ...before.Healthcheck, ...healthSettings(container.health) } }),
    ...(ports.length > 0 && { ExposedPorts: { ...before.ExposedPorts, ...exposed } }),
    Env: environment(image.config, container.env),
    Entrypoint: entrypoint.length > 0 ? entrypoint : null,
    Cmd: command.length > 0 ? command : null,
    Labels: { ...before.Labels, ...container.labels },
    ...(container.user !== "" && { User: container.user }),
    ...(container.dir !== "" && { WorkingDir: container.dir }),
    ...(container.stopSignal !== "" && { StopSignal: container.stopSignal }),
  };
};

/** Returns the digest of the new image. Throws `invalid` for wrong changes, and the errors of `createImage`. */
export const commitContainer = (
  files: OpenFiles,
  { image: name, author, comment, changes }: CommitContainer,
  images: Pick<ImageStore, "inspect" | "receive">,
): Promise<string> => {
  const { image, task, upper } = files;
  const { architecture, config } = JSON.parse(images.inspect(image.digest).config);
  const omitted = new Set([...mountPointsOf(task)].map((path) => path.slice(1)));
  return createImage(images, {
    ...{ name, author, comment, architecture },
    parent: image.digest,
    layer: packFiles(upper, "", { isLayer: true, omitted }),
    settings: changeSettings(settingsOf(files, config ?? {}), changes),
    createdBy: task.spec!.container!.args.join(" "),
  });
};
