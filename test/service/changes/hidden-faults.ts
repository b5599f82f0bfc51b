/** Which lines of what changed tell the faults that a made-up bank hides. */
import type { ChangeKind } from '../../../src/service/changes/change-detection.ts';
import type { RoundTruth } from './bank-round.ts';

/** Minutes count from the begin of the round. */
export interface ToldLine {
  readonly kind: ChangeKind;
  readonly service: string;
  /** The service that it calls. */
  readonly callee: string | null;
  /** The value that tells its calls from others. */
  readonly value: string | null;
  readonly begin: number;
  readonly since: readonly [number, number];
}

export interface HiddenFault {
  readonly name: keyof RoundTruth;
  readonly minute: number;
  /** Who knows these, knows the cause. */
  readonly names: readonly string[];
  readonly isToldBy: (line: ToldLine) => boolean;
}

export const isNear = ({ begin, since }: ToldLine, minute: number): boolean =>
  Math.abs(begin - minute) <= 4 || (minute >= since[0] - 1 && minute <= since[1] + 1);

export function faultsIn({ slow, broken, storm }: RoundTruth): readonly HiddenFault[] {
  const faults: readonly HiddenFault[] = [
    {
      ...{ name: 'slow', minute: slow.sinceMinute, names: [slow.service, slow.tenant] },
      isToldBy: ({ value }) => value === slow.tenant,
    },
    {
      ...{ name: 'broken', minute: broken.sinceMinute, names: [broken.service, broken.version] },
      isToldBy: ({ kind, service, value }) =>
        kind === 'failed' && service === broken.service && value === broken.version,
    },
    {
      ...{ name: 'storm', minute: storm.fromMinute, names: [storm.to, storm.service] },
      isToldBy: ({ service, callee }) => service === storm.to || (service === storm.service && callee === storm.to),
    },
  ];
  return faults.map((fault) => ({
    ...fault,
    isToldBy: (line) => isNear(line, fault.minute) && fault.isToldBy(line),
  }));
}
