/**
 * The payload of a `policy` entry (rule SP1 in docs/protocol.md). Each entry holds the whole policy and its
 * history, so only the newest one matters, and the log metadata carries it across trims.
 */
import type { Entry, PolicyRecord, PolicyState, RecordedRedaction, SafetyPolicy } from '../../raft/types.ts';
import { parseJson, validateFields } from '../record.ts';
import {
  boolean,
  list,
  logIndex,
  nullable,
  type Reader,
  type ReadersOf,
  shape,
  storedEntryRef,
  string,
  wholeNumber,
} from '../shape.ts';

const recordedRedaction: Reader<RecordedRedaction> = shape({
  remove: list(string),
  hash: list(string),
  keep: list(string),
  cards: boolean,
  prompts: boolean,
  keyFingerprint: nullable(string),
} satisfies ReadersOf<RecordedRedaction>);

export const safetyPolicy: Reader<SafetyPolicy> = shape({
  auth: boolean,
  'client-certificates': boolean,
  tenants: boolean,
  redaction: recordedRedaction,
} satisfies ReadersOf<SafetyPolicy>);

export const policyVersions = shape({
  auth: wholeNumber,
  'client-certificates': wholeNumber,
  tenants: wholeNumber,
  redaction: wholeNumber,
});

const recordFields = {
  epoch: string,
  policy: safetyPolicy,
  versions: policyVersions,
  hadTenants: boolean,
  history: list(safetyPolicy),
  preUpgradeRedactions: nullable(list(recordedRedaction)),
  preUpgradeIndex: nullable(logIndex),
} satisfies ReadersOf<PolicyRecord>;
const policyRecord: Reader<PolicyRecord> = shape(recordFields);
export const policyState: Reader<PolicyState> = shape({ newest: storedEntryRef, ...recordFields });

/** The schema drops the additional fields of a `PolicyState`. */
export const encodePolicyRecord = (record: PolicyRecord): Buffer => Buffer.from(JSON.stringify(policyRecord(record)));

/** Throws `CorruptionError` if the payload is malformed. */
export function toPolicyState({ index, hash, payload }: Entry): PolicyState {
  const location = `policy entry ${index}`;
  return { newest: { index, hash }, ...validateFields(policyRecord, parseJson(payload, location), location) };
}
