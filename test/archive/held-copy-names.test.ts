/** The name of a held trace's copy identifies its tenant, and works wherever other file names do. */
import { describe, expect, test } from 'vitest';
import { planCompliance, unknownHoldTicket } from '../../src/archive/take-over/compliance-plan.ts';
import * as names from '../../src/archive/file-name.ts';
import { maskLegalHoldFileNames } from '../../src/common/archive-faults.ts';
import { toHeldTrace } from '../../src/store/log/hold-list.ts';
import { toTraceSet } from '../../src/store/tombstone-set.ts';

const traceId = 'a'.repeat(32);
const range = 'date=2026-12-17/687f40c2-000000000001-000000000009';
const source = `keep=30d/${range}-c000000000012`;

describe.each(['default', 'prod', 'logs-1.b', 'sixteen-letters_', 'b'.repeat(32), 'Z'.repeat(64)])(
  'tenant %s',
  (tenant) => {
    const name = names.toHeldCopyName(source, traceId, tenant);

    test('the name can be parsed, and fits the 255-byte limit of file systems', () => {
      expect(names.parseHeldTrace(name)).toEqual(toHeldTrace(traceId, tenant));
      expect(names.parseFileRange(name)).toEqual({ epoch: '687f40c2', first: 1, last: 9, cleanTo: 12 });
      expect(names.toStem(names.toAdoptedName(name))).toBe(names.toHeldCopyName(`keep=30d/${range}`, traceId, tenant));
      expect(names.getContentKind(name)).toBe('spans');
      expect(`adopted-logs-${name.split('/').at(-1)}.parquet`.length).toBeLessThanOrEqual(255);
    });

    test('masking removes the trace ID and the tenant', () => {
      expect(maskLegalHoldFileNames(`${name}.parquet`)).toBe(`keep=hold/${range}-c000000000012-*.parquet`);
    });

    test('a take-over adds a hold for a copy that has none, even if another tenant holds the same trace ID', () => {
      const { addedHolds } = planCompliance({
        publishedStates: [],
        holds: [{ traceId, tenant: 'other', ticket: 'case 12', sinceMs: 5, by: 'ada' }],
        abandonedHolds: [],
        newFileNames: [name],
        tombstones: toTraceSet([]),
        inheritedLogEnds: [],
        inheritedAtMs: 10,
        nowMs: 30,
      });
      expect(addedHolds).toEqual([
        { ...toHeldTrace(traceId, tenant), ticket: unknownHoldTicket, sinceMs: 30, by: 'take-over' },
      ]);
    });
  },
);

test('tenants that differ only in case do not collide on a case-insensitive file system', () => {
  const [lower, upper] = ['prod', 'Prod'].map((tenant) => names.toHeldCopyName(source, traceId, tenant).toLowerCase());
  expect(lower).not.toBe(upper);
});
