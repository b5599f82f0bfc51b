/** Matches reported changes to the faults that were injected into a simulated bank. */
import type { ChangeKind } from '../../../src/service/changes/change-detection.ts';
import { dependsOn, type GroundTruth } from './bank-round.ts';

/** Times are in minutes since the start of the round. */
export interface ReportedChange {
  readonly kind: ChangeKind;
  readonly service: string;
  readonly operation: string | null;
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
  /** Infinite if the fault never ends. */
  readonly endMinute: number;
  /** The names that together identify the root cause. */
  readonly names: readonly string[];
  readonly isDetectedBy: (change: ReportedChange) => boolean;
  /** Whether the fault can have this kind of symptom in this service. */
  readonly canCause: (kind: ChangeKind, service: string) => boolean;
}

export const isStartNear = ({ startMinute, startRange }: ReportedChange, minute: number): boolean =>
  Math.abs(startMinute - minute) <= 4 || (minute >= startRange[0] - 1 && minute <= startRange[1] + 1);

export function listHiddenFaults({ slow, broken, storm, repeats }: GroundTruth): readonly HiddenFault[] {
  const faults: HiddenFault[] = [
    {
      ...{ name: 'slow', minute: slow.sinceMinute, endMinute: Infinity, names: [slow.service, slow.tenant] },
      isDetectedBy: ({ value }) => value === slow.tenant,
      canCause: (kind, service) => kind === 'slow' && dependsOn(service, slow.service),
    },
    {
      ...{ name: 'broken', minute: broken.sinceMinute, endMinute: Infinity, names: [broken.service, broken.version] },
      isDetectedBy: ({ kind, service, value }) =>
        kind === 'failed' && service === broken.service && value === broken.version,
      canCause: (kind, service) => kind === 'failed' && dependsOn(service, broken.service),
    },
    {
      ...{ name: 'storm', minute: storm.fromMinute, endMinute: storm.untilMinute, names: [storm.to, storm.service] },
      isDetectedBy: ({ service, callee }) => service === storm.to || (service === storm.service && callee === storm.to),
      canCause: (kind, service) =>
        kind === 'calls' ? service === storm.service : service === storm.to || dependsOn(service, storm.service),
    },
  ];
  if (repeats !== undefined)
    faults.push({
      ...{ name: 'repeats', minute: repeats.sinceMinute, endMinute: Infinity, names: [repeats.service, repeats.query] },
      isDetectedBy: ({ kind, service, operation }) =>
        kind === 'calls' && service === repeats.service && operation === repeats.query,
      canCause: (kind, service) =>
        kind === 'calls' ? service === repeats.service : kind === 'slow' && dependsOn(service, repeats.service),
    });
  return faults.map((fault) => ({
    ...fault,
    isDetectedBy: (change) => isStartNear(change, fault.minute) && fault.isDetectedBy(change),
  }));
}
