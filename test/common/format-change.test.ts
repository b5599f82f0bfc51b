/** The headline of every kind of change, including the events that older versions have left in the log. */
import { expect, test } from 'vitest';
import type { DetectedChange } from '../../src/common/api-types.ts';
import { formatChange } from '../../src/common/format-change.ts';

/** 107 affected `spans` out `of` 2,130 calls. `q` and `qOf` are the queries that select them. */
const period = { q: '', qOf: '', time: { from: '0', to: '1' }, spans: 107, of: 2_130 };
/** A change from an older version, which has no `baseline`. `usual` is the rate before the change. */
const olderChange: DetectedChange = {
  ...{ kind: 'failed', service: 'cards', operation: null, to: null, attribute: null, sinceMs: [0, 0], untilMs: null },
  ...{ ...period, counted: 'all', usual: 0.002, tookMs: 250, usualMs: 120 },
};
const tenant = { key: 'tenant.id', value: 'kestrel' };
const version = { key: 'service.version', value: '7.33.0' };
const outgoing = { operation: 'GET', to: 'bureau.example' };
const slow = { kind: 'slow', latency: { percentile: 50, ms: 1_500, usualMs: 20 } } as const;
const inexactCount = { counted: { atLeast: 100, atMost: 107 } };

test.each<[Partial<DetectedChange>, string]>([
  [{}, 'cards: error rate rose from 0.2% to 5% (107 of 2,130 calls)'],
  [{ attribute: version, usual: 0 }, 'cards 7.33.0: error rate rose from 0% to 5% (107 of 2,130 calls)'],
  [
    { operation: 'POST /pay', spans: 2_130 },
    'cards: error rate of POST /pay rose from 0.2% to 100% (2,130 of 2,130 calls)',
  ],
  [{ spans: 2_129, usual: 1e-7 }, 'cards: error rate rose from <0.01% to 99.9% (2,129 of 2,130 calls)'],
  [
    { ...outgoing, attribute: tenant, ...inexactCount },
    'cards: error rate of GET calls to bureau.example for tenant.id=kestrel rose from 0.2% to about 5%',
  ],
  [{ ...slow, operation: 'POST /pay' }, 'cards: p50 latency of POST /pay rose from 20.0 ms to 1.50 s'],
  [
    { ...slow, ...outgoing, attribute: tenant, latency: { ...slow.latency, percentile: 95 } },
    'cards: p95 latency of GET calls to bureau.example for tenant.id=kestrel rose from 20.0 ms to 1.50 s',
  ],
  [
    { kind: 'calls', operation: 'SELECT items', to: 'db', spans: 9_008, of: 450, usual: 2 },
    'cards: SELECT items calls to db rose from 2 to 20 per request',
  ],
  [
    { kind: 'calls', operation: 'SELECT', spans: 100, of: 100, usual: 0.25 },
    'cards: SELECT calls rose from 0.25 to 1 per request',
  ],
])('formats %o', (overrides, text) => {
  expect(formatChange({ ...olderChange, baseline: period, ...overrides })).toBe(text);
});

/** Incomplete counts that contradict each other: there are more failures than calls. */
const partialCounts = { spans: 6, of: 3, counted: { atLeast: 6, atMost: 24 } };

test.each<[Partial<DetectedChange>, string]>([
  [{ attribute: tenant, ...partialCounts }, 'cards: error rate for tenant.id=kestrel rose'],
  [
    { kind: 'slow', ...outgoing, attribute: tenant, ...partialCounts },
    'cards: typical latency of GET calls to bureau.example for tenant.id=kestrel rose from 120 ms to 250 ms',
  ],
  [
    { kind: 'calls', ...outgoing, spans: 190, of: 100, usual: 1 },
    'cards: GET calls to bureau.example rose from 1 to 1.9 per request',
  ],
  [{ kind: 'calls', ...outgoing, ...partialCounts }, 'cards: GET calls to bureau.example rose'],
  [{ kind: 'calls', ...outgoing, spans: 9_008, of: 9_008, usual: 2 }, 'cards: GET calls to bureau.example rose'],
])('omits the unreliable numbers of an older event: %o', (overrides, text) => {
  expect(formatChange({ ...olderChange, ...overrides })).toBe(text);
});
