// The real reports of volumes, for a simulated disk.
import { type VolumeReportOptions, VolumeReports } from "#node-agent/reports/description/volume-reports.ts";
import { NodeDescription, type VolumeRecord } from "#proto/gen/types.ts";
import { recordsOf, type VolumeLists } from "#proto/model/volume-records.ts";

export const simulatedVolumeReports = (
  lists: () => Partial<VolumeLists> | undefined,
  options: Omit<VolumeReportOptions, "volumes" | "expect" | "isExpected">,
): Pick<VolumeReports, "sessionAccepted" | "isUnreported"> & { report(): Promise<void> } => {
  const volumes = (): Map<string, VolumeRecord> =>
    new Map(recordsOf("", NodeDescription.fromPartial(lists() ?? {})).map((record) => [record.name, record]));
  const reports = new VolumeReports({ ...options, volumes, expect: () => {}, isExpected: () => false });
  return {
    sessionAccepted: (hasRecords) => reports.sessionAccepted(hasRecords),
    isUnreported: (name, wake) => reports.isUnreported(name, wake),
    report() {
      reports.scanned();
      return reports.reported();
    },
  };
};
