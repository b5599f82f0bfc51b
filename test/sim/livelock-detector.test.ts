import { expect, test } from 'vitest';
import { LivelockDetector, maxStepsWithoutProgress } from './livelock-detector.ts';

function runSteps(getNowMs: (step: number) => number, getCommitIndex: (step: number) => number): void {
  const detector = new LivelockDetector();
  for (let step = 1; step <= 20 * maxStepsWithoutProgress; step += 1)
    detector.check(step, getNowMs(step), getCommitIndex(step));
}

const never = (): number => 0;

test('a long run passes while entries are committed', () => {
  expect(() => runSteps(never, (step) => Math.floor(step / 1_000))).not.toThrow();
});

test('a long run without a quorum passes while time advances', () => {
  expect(() => runSteps((step) => step / 10, never)).not.toThrow();
});

test('a run fails if time only creeps forward', () => {
  expect(() => runSteps((step) => step / 1_000, never)).toThrow('L3');
});

test('a run fails if it stops making progress', () => {
  const stopping = (step: number): number => Math.min(step, 5_000);
  expect(() => runSteps(stopping, stopping)).toThrow('L3');
});
