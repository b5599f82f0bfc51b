/** The record with which a restored or recovered cluster starts. */
import { expect, test } from 'vitest';
import { asIndex, emptyLog, type PolicyState } from '../../src/raft/types.ts';
import { inheritPolicy, listInheritedSettings } from '../../src/recovery/inherited-policy.ts';
import { emptyPolicy } from '../../src/replication/policy/policy-conflicts.ts';
import { emptyRetentionRecord } from '../../src/replication/policy/retention-plan.ts';

const retention = { ...emptyRetentionRecord, retention: { version: 1, value: 60_000 } };
const state: PolicyState = {
  newest: emptyLog,
  epoch: '00000000',
  policy: emptyPolicy,
  versions: { auth: 2, 'client-certificates': 0, tenants: 0, redaction: 0 },
  hadTenants: false,
  history: [],
  preUpgradeRedactions: [],
  preUpgradeIndex: asIndex(0),
  retention,
};

test('a cluster that has only a retention leaves nothing to inherit', () => {
  expect(inheritPolicy(state, 'new', emptyLog)).toBeNull();
});

test('archive rules are inherited, without the confirmation of a previous voter or the other retention values', () => {
  const rules = { version: 3, value: [{ name: 'payments', tenant: '*', query: '', samplePpm: 1_000, days: 2_562 }] };
  const previous = { ...state, retention: { ...retention, 'archive-rules': { ...rules, confirmedBy: 'n1' } } };
  const record = inheritPolicy(previous, 'new', emptyLog);
  expect(record?.retention).toEqual({ ...emptyRetentionRecord, retention: { version: 1 }, 'archive-rules': rules });
  expect(listInheritedSettings(record)).toEqual(['archive-rules:3']);
});
