/** Matches reported changes to the faults that were injected into a simulated bank. */
import type { ChangeKind } from '../../../src/service/changes/change-detection.ts';
import type { GroundTruth } from './bank-round.ts';

/** Times are in minutes since the start of the round. */
export interface ReportedChange {
  readonly kind: ChangeKind;
  readonly service: string;
  /** The service that is called. */
  readonly callee: string | null;
  /** The attribute value that distinguishes the affected calls. */
  readonly value: string | null;
  readonly startMinute: number;
  /** The earliest and latest plausible start. */
  readonly startRange: readonly [number, number];
}

export interface HiddenFault {
  readonly name: keyof GroundTruth;
  readonly minute: number;
  /** The names that together identify the root cause. */
  readonly names: readonly string[];
  readonly isDetectedBy: (change: ReportedChange) => boolean;
}

export const isStartNear = ({ startMinute, startRange }: ReportedChange, minute: number): boolean =>
  Math.abs(startMinute - minute) <= 4 || (minute >= startRange[0] - 1 && minute <= startRange[1] + 1);

export function listHiddenFaults({ slow, broken, storm }: GroundTruth): readonly HiddenFault[] {
  const faults: readonly HiddenFault[] = [
    {
      ...{ name: 'slow', minute: slow.sinceMinute, names: [slow.service, slow.tenant] },
      isDetectedBy: ({ value }) => value === slow.tenant,
    },
    {
      ...{ name: 'broken', minute: broken.sinceMinute, names: [broken.service, broken.version] },
      isDetectedBy: ({ kind, service, value }) =>
        kind === 'failed' && service === broken.service && value === broken.version,
    },
    {
      ...{ name: 'storm', minute: storm.fromMinute, names: [storm.to, storm.service] },
      isDetectedBy: ({ service, callee }) => service === storm.to || (service === storm.service && callee === storm.to),
    },
  ];
  return faults.map((fault) => ({
    ...fault,
    isDetectedBy: (change) => isStartNear(change, fault.minute) && fault.isDetectedBy(change),
  }));
}
