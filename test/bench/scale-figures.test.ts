/** The verdict of `make bench-scale`. */
import { expect, test } from 'vitest';
import { type Figures, judgeStages } from '../../bench/scale/figures.ts';

function findRow(label: string, small: Figures, large: Figures): string | undefined {
  const toStage = (spans: number, figures: Figures) => ({ spans, steps: { step: { commit: '', figures } } });
  return judgeStages([toStage(1e6, small), toStage(1e7, large)]).lines.find((line) => line.includes(label));
}

test.each([
  ['Lookup p50', { lookupP50Ms: 2 }, { lookupP50Ms: 2.5 }, 'met'],
  ['Lookup p50', { lookupP50Ms: 2 }, { lookupP50Ms: 4 }, 'MISSED'],
  ['Lookup p50', { lookupP50Ms: 2 }, {}, 'MISSED'],
  ['Backup', { backupSeconds: 1 }, { backupSeconds: 11 }, 'met'],
  ['Backup', { backupSeconds: 1 }, { backupSeconds: 15 }, 'MISSED'],
  ['elections', { elections: 0 }, { elections: 0 }, 'met'],
  ['elections', { elections: 1 }, { elections: 0 }, 'MISSED'],
  ['elections', {}, { elections: 0 }, 'MISSED'],
])('%s from %j to %j: %s', (label, small, large, verdict) => {
  expect(findRow(label, small, large)).toContain(verdict);
});

test('a run without results fails', () => {
  expect(judgeStages([1e6, 1e7].map((spans) => ({ spans, steps: {} }))).isPassed).toBe(false);
});
