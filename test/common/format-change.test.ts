/** The description of a change omits counts that cover too short a period to be reliable. */
import { expect, test } from 'vitest';
import { formatChange } from '../../src/common/format-change.ts';
import type { DetectedChange } from '../../src/common/api-types.ts';

const createChange = (overrides: Partial<DetectedChange>): DetectedChange => ({
  ...{ kind: 'failed', service: 'cards', operation: null, to: null, attribute: null, sinceMs: [0, 0], untilMs: null },
  ...{ q: '', time: { from: '0', to: '1' }, qOf: '', spans: 107, of: 2_130, counted: 'all' },
  ...{ usual: 0.002, tookMs: 250, usualMs: 120 },
  ...overrides,
});
const tenant = { key: 'tenant.id', value: 'kestrel' };
/** More failures than calls, because both were counted over only a short period. */
const partialCounts = { spans: 6, of: 3, counted: { atLeast: 6, atMost: 24 } };

test.each([
  [{ attribute: tenant, ...partialCounts }, 'cards fails more often than usual, if tenant.id=kestrel'],
  [
    { kind: 'slow', operation: 'GET', to: 'bureau.example', attribute: tenant, ...partialCounts },
    'cards waits 250 ms for bureau.example instead of 120 ms, if tenant.id=kestrel',
  ],
  [
    { kind: 'calls', operation: 'POST', to: 'limits', spans: 190, of: 100, usual: 1 },
    'cards calls limits 1.9 times a request instead of 1',
  ],
  [{ kind: 'calls', operation: 'POST', to: 'limits', ...partialCounts }, 'cards calls limits more often than usual'],
] as const)('formats %o', (overrides, text) => {
  expect(formatChange(createChange(overrides))).toBe(text);
});
