import { expect, test } from 'vitest';
import { gapMs, type ForeignEvent, TurnScheduler, turnMs } from '../../../src/api/nats/turn-scheduler.ts';
import { silentLogger } from '../../../src/common/logger.ts';
import { ManualClock } from '../../support/manual-clock.ts';

function begin() {
  const clock = new ManualClock();
  const warnings: string[] = [];
  const logger = { ...silentLogger, warn: (_: object, message: string) => void warnings.push(message) };
  const turns = new TurnScheduler({ clock, logger, subject: 'events' });
  let sequence = 0;
  /** The other cluster publishes an event each second, until it is this one's turn; null: it never is. */
  const secondsUntilTurn = (other: Partial<ForeignEvent> = {}): number | null => {
    for (let seconds = 0; seconds < 60; seconds += 1) {
      sequence += 1;
      if (turns.isOurTurn({ sequence, cluster: 'c1', isLegacy: false, isAncestor: false, ...other })) return seconds;
      clock.pass(1_000);
    }
    return null;
  };
  return { clock, turns, warnings, secondsUntilTurn };
}

test('a busy cluster holds up another one for one turn, each time, and the log says it once', () => {
  const { turns, warnings, secondsUntilTurn } = begin();
  for (let turn = 0; turn < 3; turn += 1) {
    expect(secondsUntilTurn()).toBe(turnMs / 1_000);
    turns.recordPublish();
  }
  expect(warnings).toEqual([
    expect.stringMatching(/^another cluster \(c1\) has published to events\. .*--nats-subject/),
  ]);
});

test('version 0.3.0 would answer each event with its whole log, so it has to be silent, each time for longer', () => {
  const { clock, turns, secondsUntilTurn } = begin();
  expect(secondsUntilTurn({ isLegacy: true })).toBeNull();
  for (const silenceMs of [turnMs, 2 * turnMs, 4 * turnMs]) {
    const event = { sequence: silenceMs, cluster: 'c1', isLegacy: true, isAncestor: false };
    expect(turns.isOurTurn(event)).toBe(false);
    clock.pass(silenceMs - 1);
    expect(turns.isOurTurn(event)).toBe(false);
    clock.pass(1);
    expect(turns.isOurTurn(event)).toBe(true);
    turns.recordPublish();
  }
});

test('the cluster from before a restore is mentioned only if it is alive', () => {
  const { warnings, secondsUntilTurn } = begin();
  secondsUntilTurn({ isAncestor: true, sequence: 9 });
  expect(warnings).toEqual([]);
  secondsUntilTurn({ isAncestor: true, sequence: 10 });
  expect(warnings).toHaveLength(1);
});

test('a cluster that publishes without end leaves a gap after a turn, and one with gaps of its own leaves none', () => {
  const { clock, turns } = begin();
  const millisecondsUntilGap = (everyMs: number): number | null => {
    for (let ms = 0; ms < 4 * turnMs; ms += everyMs) {
      turns.recordPublish();
      if (turns.needsGap) return ms;
      clock.pass(everyMs);
    }
    return null;
  };
  for (let turn = 0; turn < 2; turn += 1) {
    expect(millisecondsUntilGap(10)).toBe(turnMs);
    clock.pass(gapMs);
  }
  expect(millisecondsUntilGap(gapMs)).toBeNull();
});
