/**
 * How many faults of a made-up bank are found, and how many lines are false. The seeds are fixed, so a change of the rules shows here
 * what it costs.
 */
import { describe, expect, test } from 'vitest';
import { CallCounter } from '../../../src/service/changes/call-counter.ts';
import { type CallChange, detectChanges } from '../../../src/service/changes/change-detection.ts';
import { groupChangesByCause } from '../../../src/service/changes/change-groups.ts';
import { runSync } from '../../../src/platform/executor.ts';
import { minuteMs } from '../../../src/common/units.ts';
import { deepTest, isDeep } from '../../support/depth.ts';
import { BankRound, roundMinutes, type RoundOptions, roundStartMs } from './bank-round.ts';
import { faultsIn, isNear, type ToldLine } from './hidden-faults.ts';
import { Visibility } from '../../../src/query/visibility.ts';

interface Judged {
  found: number;
  readonly missed: string[];
  readonly falseLines: string[];
}

function linesOf(round: BankRound): readonly CallChange[] {
  const counter = new CallCounter();
  for (const trace of round.traces()) counter.add(trace, trace[0]?.startMs ?? 0);
  const start = roundStartMs / minuteMs;
  const time = { start, end: start + roundMinutes };
  const changes = runSync(detectChanges({ table: counter.table, visibility: Visibility.all, ...time }));
  return groupChangesByCause(changes, counter.callees, Visibility.all).map(({ primary }) => primary);
}

const toldBy = ({ kind, operation, attribute, start, changePointRange }: CallChange): ToldLine => ({
  ...{ kind, service: operation.service, callee: operation.callee, value: attribute?.value ?? null },
  ...{ begin: start, since: changePointRange },
});

function judge(rounds: number, firstSeed: number, options: RoundOptions): Judged {
  const judged: Judged = { found: 0, missed: [], falseLines: [] };
  for (let seed = firstSeed; seed < firstSeed + rounds; seed += 1) {
    const round = new BankRound(seed, options);
    const lines = linesOf(round);
    const faults = options.hasFaults ? faultsIn(round.truth) : [];
    for (const { name, isToldBy } of faults)
      if (lines.some((line) => isToldBy(toldBy(line)))) judged.found += 1;
      else judged.missed.push(`${seed} ${name}`);
    for (const line of lines)
      // One that begins with a fault is another sight of it.
      if (!faults.some(({ minute }) => isNear(toldBy(line), minute)))
        judged.falseLines.push(
          `${seed} ${line.kind} ${line.operation.service} ${line.operation.name} ${line.attribute?.value} ${line.start}-${line.end} ${line.score}`,
        );
  }
  return judged;
}

const rounds = isDeep ? 40 : 2;

describe('what changed in the bank', () => {
  test('at least 85 % of the small faults are found', () => {
    const { found, missed, falseLines } = judge(rounds, 801, { hasFaults: true });
    expect(found / (3 * rounds), missed.join()).toBeGreaterThanOrEqual(0.85);
    expect(falseLines.length, falseLines.join()).toBeLessThanOrEqual(1);
  });

  deepTest('without faults, at most one line in 40 rounds', () => {
    const { falseLines } = judge(rounds, 901, { hasFaults: false });
    expect(falseLines.length, falseLines.join()).toBeLessThanOrEqual(1);
  });

  deepTest('nor do load, harmless releases, timeouts and the weather make more', () => {
    const { falseLines } = judge(20, 941, { hasFaults: false, isRough: true });
    expect(falseLines, falseLines.join()).toEqual([]);
    const weather = judge(20, 961, { hasFaults: false, isRough: true, weather: 0.2 });
    expect(weather.falseLines.length, weather.falseLines.join()).toBeLessThanOrEqual(1);
  });
});
