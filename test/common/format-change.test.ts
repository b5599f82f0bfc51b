/** A line of what changed has no numbers that were counted for too short a time. */
import { expect, test } from 'vitest';
import { formatChange } from '../../src/common/format-change.ts';
import type { DetectedChange } from '../../src/common/api-types.ts';

const change = (more: Partial<DetectedChange>): DetectedChange => ({
  ...{ kind: 'failed', service: 'cards', operation: null, to: null, attribute: null, sinceMs: [0, 0], untilMs: null },
  ...{ q: '', time: { from: '0', to: '1' }, qOf: '', spans: 107, of: 2_130, counted: 'all' },
  ...{ usual: 0.002, tookMs: 250, usualMs: 120 },
  ...more,
});
const tenant = { key: 'tenant.id', value: 'kestrel' };
/** It has more failures than calls, because both were counted for a short time. */
const part = { spans: 6, of: 3, counted: { atLeast: 6, atMost: 24 } };

test.each([
  [{ attribute: tenant, ...part }, 'cards fails more often than usual, if tenant.id=kestrel'],
  [
    { kind: 'slow', operation: 'GET', to: 'bureau.example', attribute: tenant, ...part },
    'cards waits 250 ms for bureau.example instead of 120 ms, if tenant.id=kestrel',
  ],
  [
    { kind: 'calls', operation: 'POST', to: 'limits', spans: 190, of: 100, usual: 1 },
    'cards calls limits 1.9 times a request instead of 1',
  ],
  [{ kind: 'calls', operation: 'POST', to: 'limits', ...part }, 'cards calls limits more often than usual'],
] as const)('%o', (more, text) => {
  expect(formatChange(change(more))).toBe(text);
});
