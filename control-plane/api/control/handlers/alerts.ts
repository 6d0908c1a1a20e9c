// The calls of the Control API for receivers of alerts, and for silences.
import type { Clock } from "#base/clock.ts";
import { fieldError } from "#base/errors.ts";
import { isFiring, testAlert } from "#control-plane/monitoring/alerts/alert.ts";
import { send } from "#control-plane/monitoring/alerts/send.ts";
import {
  activeSilences,
  addReceiver,
  removeReceiver,
  resolveReceiver,
  silenceAlerts,
} from "#control-plane/operations/cluster/alerts.ts";
import { KINDS } from "#diagnosis/findings/findings.ts";
import { isAlerting } from "#diagnosis/findings/symptoms.ts";
import { ReceiverSpec, SilenceSpec } from "#proto/gen/alert.ts";
import type { ReceiverView } from "#proto/gen/control.ts";
import type { AlertReceiver } from "#proto/gen/types.ts";
import { nodeNameOr } from "#proto/model/object-names.ts";
import { OWN_ALERT_CODES } from "#specs/alerts.ts";
import type { ControlHandlers, StateAccess } from "./state-access.ts";

const CODES: readonly string[] = [...KINDS.filter(isAlerting).map(({ code }) => code), ...OWN_ALERT_CODES];

const viewOf = ({ spec, status }: AlertReceiver): ReceiverView => {
  const url = URL.parse(spec!.url);
  return {
    spec: { ...spec!, url: url ? url.origin + url.pathname : "" },
    firing: status?.alerts.filter(({ alert }) => isFiring(alert!)).length ?? 0,
    queued: status?.queue.length ?? 0,
    failure: status?.failure,
  };
};

type Calls = "addReceiver" | "removeReceiver" | "silenceAlerts" | "listReceivers" | "testReceiver";

export const alertHandlers = (
  { state, read, writeAlone }: StateAccess,
  clock: Clock,
): Required<Pick<ControlHandlers, Calls>> => ({
  addReceiver: ({ spec = ReceiverSpec.create() }, call) =>
    writeAlone(call, (tx, ctx) => ({ warnings: addReceiver(tx, ctx, spec) })),
  removeReceiver: ({ name }, call) => writeAlone(call, (tx) => ({ warnings: removeReceiver(tx, name) })),
  silenceAlerts: ({ spec = SilenceSpec.create(), forMs }, call) =>
    writeAlone(call, (tx, ctx) => ({ warnings: silenceAlerts(tx, ctx, spec, forMs, CODES) })),
  listReceivers: () =>
    read((tx) => ({
      receivers: [...tx.all("receiver")].map(viewOf),
      silences: activeSilences(tx, clock.now()).map(({ spec, endsAt }) => ({
        spec,
        endsAt,
        nodeName: nodeNameOr(tx.get("node", spec!.node), ""),
      })),
    })),
  async testReceiver({ name }, { signal }) {
    const { spec } = await read((tx) => resolveReceiver(tx, name));
    const now = clock.now();
    const failure = await send(state, spec!, { alerts: [testAlert(spec!.name, now)], dropped: 0, now }, signal);
    if (failure) throw fieldError("conflict", `receiver ${name}`, failure.reason, failure.remedy);
    return { warnings: [] };
  },
});
