/**
 * The payload of a `policy` entry (rule SP1 in docs/protocol.md). Each entry holds the whole policy and its
 * history, so only the newest one matters, and the log metadata carries it across trims.
 */
import type {
  Entry,
  PolicyRecord,
  PolicyState,
  RecordedRedaction,
  RetentionRecord,
  RetentionValues,
  SafetyPolicy,
} from '../../raft/types.ts';
import { parseJson, validateFields } from '../record.ts';
import {
  boolean,
  list,
  logIndex,
  nullable,
  optional,
  type Reader,
  type ReadersOf,
  shape,
  storedEntryRef,
  string,
  wholeNumber,
  withDefault,
} from '../shape.ts';
import { keepRules } from './archive-record.ts';
import { queryRules } from './query-rules.ts';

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

const retentionFields = {
  retention: optional(nullable(wholeNumber)),
  'retention-bytes': optional(nullable(wholeNumber)),
  'archive-keep': optional(keepRules),
  'archive-rules': optional(queryRules),
} satisfies ReadersOf<Partial<RetentionValues>>;
export const retentionFlags: Reader<Partial<RetentionValues>> = shape(retentionFields);

const versionFields = { version: wholeNumber, confirmedBy: optional(string) };
const retentionRecord: Reader<RetentionRecord> = shape({
  retention: shape({ ...versionFields, value: retentionFields.retention }),
  'retention-bytes': shape({ ...versionFields, value: retentionFields['retention-bytes'] }),
  'archive-keep': shape({ ...versionFields, value: retentionFields['archive-keep'] }),
  'archive-trace-window': shape({ ...versionFields, value: optional(wholeNumber) }),
  'archive-rules': withDefault(shape({ ...versionFields, value: retentionFields['archive-rules'] }), { version: 0 }),
});

const recordFields = {
  epoch: string,
  policy: safetyPolicy,
  versions: policyVersions,
  hadTenants: boolean,
  history: list(safetyPolicy),
  preUpgradeRedactions: nullable(list(recordedRedaction)),
  preUpgradeIndex: nullable(logIndex),
  retention: optional(retentionRecord),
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
