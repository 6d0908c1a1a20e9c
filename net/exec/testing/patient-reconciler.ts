// For tests: a reconciler that tries again while a name or an address is in use, as the agent does. The kernel deletes the
// links of a former container some time after its namespace.
import { type ApplyReport, Reconciler } from "#net/exec/reconciler.ts";
import type { HostNetworks } from "#net/model/host-networks.ts";
import { CONFLICT_LIMIT_MS } from "#node-agent/network/reconciler/conflict-retries.ts";

export class PatientReconciler extends Reconciler {
  override apply(desired: HostNetworks): ApplyReport {
    return this.#settle(desired, super.apply(desired));
  }

  override repair(desired: HostNetworks, namespaces?: ReadonlySet<string>): ApplyReport {
    return this.#settle(desired, super.repair(desired, namespaces));
  }

  /** The reconciler pauses between its own attempts, so this is no busy loop. */
  #settle(desired: HostNetworks, first: ApplyReport): ApplyReport {
    const until = performance.now() + CONFLICT_LIMIT_MS;
    let report = first;
    while (report.errors.some(({ code }) => code === "conflict") && performance.now() < until)
      report = { ...super.apply(desired), drift: first.drift };
    return report;
  }
}
