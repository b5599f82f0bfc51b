/** Which changes of the redaction flags weaken the safety policy (rule SP2 in docs/protocol.md). */
import { expect, test } from 'vitest';
import type { RecordedRedaction, SafetyPolicy } from '../../../src/raft/types.ts';
import { emptyPolicy, listConflicts } from '../../../src/replication/policy/policy-conflicts.ts';

type Rules = Partial<RecordedRedaction>;

const toPolicy = (rules: Rules): SafetyPolicy => ({
  ...emptyPolicy,
  redaction: { ...emptyPolicy.redaction, ...rules },
});
const hashed = { hash: ['user.id'], keyFingerprint: 'a' };

function listRequiredConfirmations(recorded: Rules, local: Rules, confirmations: string[] = []): (string | null)[] {
  const versions = { auth: 0, 'client-certificates': 0, tenants: 0, redaction: 2 };
  return listConflicts({ policy: toPolicy(recorded), versions }, { policy: toPolicy(local), confirmations }).map(
    ({ confirmation }) => confirmation,
  );
}

test.each<[string, Rules, Rules]>([
  ['dropping a removed name', { remove: ['a', 'b'] }, { remove: ['a'] }],
  ['narrowing a prefix', { remove: ['user.*'] }, { remove: ['user.e*', 'user.'] }],
  ['hashing a removed name', { remove: ['user.id'] }, hashed],
  ['dropping a hashed name', hashed, {}],
  ['changing the key', hashed, { ...hashed, keyFingerprint: 'b' }],
  ['storing card numbers', { cards: true }, {}],
  ['storing prompts', { prompts: true }, {}],
  ['keeping more of GenAI spans', { prompts: true, keep: ['app.id'] }, { prompts: true, keep: ['app.*'] }],
])('%s requires a confirmation of this setting and version', (_, recorded, local) => {
  expect(listRequiredConfirmations(recorded, local, ['redaction:1', 'auth:2'])).toEqual(['redaction:2']);
  expect(listRequiredConfirmations(recorded, local, ['redaction:2'])).toEqual([]);
});

test.each<[string, Rules, Rules]>([
  ['enabling redaction', {}, { ...hashed, remove: ['a'], cards: true, prompts: true, keep: ['b'] }],
  ['widening a prefix', { remove: ['user.e*', 'user.id'] }, { remove: ['user.*'] }],
  ['removing a hashed name', hashed, { remove: ['user.id'] }],
  ['hashing another name', hashed, { ...hashed, hash: ['a', 'user.id'] }],
  ['keeping less of GenAI spans', { prompts: true, keep: ['app.*'] }, { prompts: true, keep: ['app.id'] }],
])('%s requires no confirmation', (_, recorded, local) => {
  expect(listRequiredConfirmations(recorded, local)).toEqual([]);
});
