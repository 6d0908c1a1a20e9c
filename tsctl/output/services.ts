// Services in lists.

import { naturalOrder } from "#base/text/natural-order.ts";
import type { ServiceView } from "#proto/gen/control.ts";
import { Service, type ServiceMode } from "#proto/gen/types.ts";
import { specName } from "#proto/model/object-names.ts";
import { isJob, modeName, replicaCounts } from "#proto/model/service.ts";
import { type Row, shortId, shortText } from "#tsctl/output/list.ts";
import { routeList, servicePorts } from "#tsctl/service/ports.ts";
import { lastRunText, nextRunText } from "#tsctl/service/runs.ts";
import { pausedText } from "#tsctl/service/update-status.ts";

export const SERVICE_LAYOUT = {
  headers: {
    ID: "ID",
    Name: "NAME",
    Mode: "MODE",
    Replicas: "REPLICAS",
    Image: "IMAGE",
    Ports: "PORTS",
    Schedule: "SCHEDULE",
    LastRun: "LAST RUN",
    NextRun: "NEXT RUN",
  },
  columns: ["ID", "Name", "Mode", "Replicas", "Image", "Ports"],
  key: "ID",
  states: ["Replicas"],
};

export const SERVICE_FILTERS = ["id", "name", "label", "mode"];

const MAX_REASON = 40;

/** "3/4", with a note such as "(update paused)". If no task runs, the note is the most common reason. */
const replicasText = (view: ServiceView, { trunc }: { trunc: boolean }, nextRun: string): string => {
  const { service, rollout } = view;
  const { running, desired, completed, total } = replicaCounts(view);
  const count = `${running}/${desired}`;
  if (isJob(service?.spec) && rollout !== undefined) {
    const next = nextRun === "" ? "" : `, next run ${nextRun}`;
    return `${count} (${completed}/${total} completed${next})`;
  }
  const paused = service && pausedText(service);
  if (paused !== undefined) return `${count} (${paused})`;
  if (rollout?.isCanary) return `${count} (canary)`;
  if (completed > 0) return `${count} (${completed} completed)`;
  const reason = rollout?.reasons[0]?.error ?? "";
  if (running > 0 || reason === "") return count;
  return `${count} (${shortText(reason, MAX_REASON, { trunc })})`;
};

/** "replicated" or "global job", as in Docker. */
export const modeText = (mode: ServiceMode | undefined): string => modeName(mode).replace("-", " ");

export const serviceRows = (services: readonly ServiceView[], now: number, options: { trunc: boolean }): Row[] =>
  services
    .map((view) => {
      const service = view.service ?? Service.fromPartial({});
      const nextRun = nextRunText(service, now);
      return {
        ID: shortId(service.id, options),
        Name: specName(service.spec),
        Mode: modeText(service.spec?.serviceMode),
        Replicas: replicasText(view, options, nextRun),
        Image: service.spec?.task?.container?.image ?? "",
        Ports: [servicePorts(service.ports), routeList(service.spec?.routes ?? [], options)].filter(Boolean).join(", "),
        Schedule: service.spec?.schedule?.cron ?? "",
        LastRun: lastRunText(service, now),
        NextRun: nextRun,
      };
    })
    .sort((a, b) => naturalOrder(a.Name, b.Name));
