/** Clusters that share a NATS subject by mistake take turns publishing, so that none of them is starved. */
import { expect, test } from 'vitest';
import { turnPauseMs, type ForeignEvent, TurnScheduler, turnDurationMs } from '../../../src/api/nats/turn-scheduler.ts';
import { silentLogger } from '../../../src/common/logger.ts';
import { ManualClock } from '../../support/manual-clock.ts';

function setUp() {
  const clock = new ManualClock();
  const warnings: string[] = [];
  const logger = { ...silentLogger, warn: (_: object, message: string) => void warnings.push(message) };
  const scheduler = new TurnScheduler({ clock, logger, subject: 'events' });
  let sequence = 0;
  /**
   * Simulates another cluster that publishes once a second. Returns the wait for our turn, or null if it never comes.
   */
  const secondsUntilTurn = (overrides: Partial<ForeignEvent> = {}): number | null => {
    for (let seconds = 0; seconds < 60; seconds += 1) {
      sequence += 1;
      if (scheduler.isOurTurn({ sequence, cluster: 'c1', isAncestor: false, ...overrides })) return seconds;
      clock.advance(1_000);
    }
    return null;
  };
  return { clock, scheduler, warnings, secondsUntilTurn };
}

test('waits one turn whenever another cluster publishes continuously, and warns only once', () => {
  const { scheduler, warnings, secondsUntilTurn } = setUp();
  for (let turn = 0; turn < 3; turn += 1) {
    expect(secondsUntilTurn()).toBe(turnDurationMs / 1_000);
    scheduler.recordPublish();
  }
  expect(warnings).toEqual([
    expect.stringMatching(/^another cluster \(c1\) has published to events\. .*--nats-subject/),
  ]);
});

test('warns about the cluster that this one was restored from only if it is still publishing', () => {
  const { warnings, secondsUntilTurn } = setUp();
  secondsUntilTurn({ isAncestor: true, sequence: 9 });
  expect(warnings).toEqual([]);
  secondsUntilTurn({ isAncestor: true, sequence: 10 });
  expect(warnings).toHaveLength(1);
});

test('pauses after each turn of continuous publishing, but not if events are already far enough apart', () => {
  const { clock, scheduler } = setUp();
  const millisecondsUntilPause = (intervalMs: number): number | null => {
    for (let ms = 0; ms < 4 * turnDurationMs; ms += intervalMs) {
      scheduler.recordPublish();
      if (scheduler.shouldPause) return ms;
      clock.advance(intervalMs);
    }
    return null;
  };
  for (let turn = 0; turn < 2; turn += 1) {
    expect(millisecondsUntilPause(10)).toBe(turnDurationMs);
    clock.advance(turnPauseMs);
  }
  expect(millisecondsUntilPause(turnPauseMs)).toBeNull();
});
