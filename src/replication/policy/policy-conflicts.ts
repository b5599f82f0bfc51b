/** Decides whether a node's flags weaken the recorded policy (rule SP2 in docs/protocol.md). */
import {
  type ConflictSetting,
  formatConfirmation,
  type PolicySetting,
  policySettings,
} from '../../common/safety-policy.ts';
import { sha256Hex } from '../../platform/digest.ts';
import { safetyPolicy } from '../../store/log/policy-record.ts';
import type { PolicyRecord, RecordedRedaction, SafetyPolicy } from '../../raft/types.ts';
import type { PolicyReport } from '../transport/transport.ts';

/** The safety settings of one node, and the values of its `--confirm-policy-change`. */
export type PolicyFlags = Pick<PolicyReport, 'policy' | 'confirmations'>;

export interface PolicyConflict {
  readonly setting: ConflictSetting;
  /** A clause that describes the difference. It names no attribute, because any client may read it. */
  readonly reason: string;
  /** The value of `--confirm-policy-change` that resolves the conflict. Null for the archive. */
  readonly confirmation: string | null;
}

export const emptyPolicy: SafetyPolicy = {
  auth: false,
  'client-certificates': false,
  tenants: false,
  redaction: { remove: [], hash: [], keep: [], cards: false, prompts: false, keyFingerprint: null },
};

export const archiveConflict: PolicyConflict = {
  setting: 'archive',
  reason: 'the cluster uses an archive, but --archive is missing',
  confirmation: null,
};

const accessReasons = {
  auth: 'the cluster requires authentication, but --auth is missing',
  'client-certificates': 'the cluster requires client certificates, but --client-certificates is not "required"',
  tenants: 'the cluster has tenants, but neither --tenant-header nor the --auth file enables them',
} as const;

/** Returns the settings that `flags` weaken without confirmation. */
export function listConflicts(
  { policy, versions }: Pick<PolicyRecord, 'policy' | 'versions'>,
  flags: PolicyFlags,
): PolicyConflict[] {
  return policySettings.flatMap((setting) => {
    const reason = explainWeakening(setting, policy, flags.policy);
    const confirmation = formatConfirmation(setting, versions[setting]);
    return reason === null || flags.confirmations.includes(confirmation) ? [] : [{ setting, reason, confirmation }];
  });
}

/** Returns `SETTING:DIGEST` for each setting that is switched on. The rules themselves would not fit the hard state. */
export function digestSettings(policy: SafetyPolicy): string[] {
  return policySettings.flatMap((setting) => {
    // The schema puts the keys in a fixed order.
    const json = JSON.stringify(safetyPolicy(policy)[setting]);
    return json === JSON.stringify(emptyPolicy[setting])
      ? []
      : [`${setting}:${sha256Hex(Buffer.from(json)).slice(0, 16)}`];
  });
}

/**
 * Returns the settings that this node has reported and then changed without confirmation, and that are not in its
 * record. The cluster may have recorded them in an entry that this node lacks (rule SP6).
 */
export function listWithdrawnSettings(
  reportedSettings: readonly string[],
  { policy, versions }: Pick<PolicyRecord, 'policy' | 'versions'>,
  flags: PolicyFlags,
): PolicyConflict[] {
  const known = new Set([...digestSettings(policy), ...digestSettings(flags.policy)]);
  return policySettings.flatMap((setting) => {
    const isWithdrawn = reportedSettings.some((digest) => digest.startsWith(`${setting}:`) && !known.has(digest));
    const confirmation = formatConfirmation(setting, versions[setting] + 1);
    const reason = `the cluster may have recorded this node's previous ${setting} setting, and no leader has ruled that out yet`;
    return isWithdrawn && !flags.confirmations.includes(confirmation) ? [{ setting, reason, confirmation }] : [];
  });
}

function explainWeakening(setting: PolicySetting, recorded: SafetyPolicy, local: SafetyPolicy): string | null {
  if (setting === 'redaction') return explainWeakerRedaction(recorded.redaction, local.redaction);
  return recorded[setting] && !local[setting] ? accessReasons[setting] : null;
}

function explainWeakerRedaction(recorded: RecordedRedaction, local: RecordedRedaction): string | null {
  if (!isCovered(recorded.remove, local.remove)) return '--redact lacks attributes that the cluster removes';
  if (!isCovered(recorded.hash, [...local.remove, ...local.hash]))
    return '--redact-hash lacks attributes that the cluster hashes';
  // Searches and deletions could no longer find the stored hashes.
  if (
    recorded.keyFingerprint !== null &&
    local.keyFingerprint !== null &&
    recorded.keyFingerprint !== local.keyFingerprint
  )
    return "the key in --redact-key-file differs from the cluster's key";
  if (recorded.cards && !local.cards) return 'the cluster masks card numbers, but --redact-cards is missing';
  if (!recorded.prompts) return null;
  if (!local.prompts) return 'the cluster removes prompts, but --redact-prompts is missing';
  return isCovered(local.keep, [...recorded.keep, ...local.remove, ...local.hash])
    ? null
    : '--redact-keep keeps attributes that the cluster removes';
}

/** Whether `patterns` match every attribute that `names` match. In both, a trailing `*` matches any suffix. */
const isCovered = (names: readonly string[], patterns: readonly string[]): boolean =>
  names.every(
    (name) =>
      patterns.includes(name) ||
      patterns.some((pattern) => pattern.endsWith('*') && name.startsWith(pattern.slice(0, -1))),
  );

/** Describes the conflicts of a node and how to resolve them. */
export function formatConflicts(node: string, conflicts: readonly PolicyConflict[]): string {
  const confirmations = conflicts.flatMap(({ confirmation }) => confirmation ?? []);
  const alternatives = [
    ...(confirmations.length > 0 ? [`restart it with --confirm-policy-change ${confirmations.join(',')}`] : []),
    ...(conflicts.includes(archiveConflict) ? ['run `quorate archive stop`'] : []),
  ];
  const reasons = conflicts.map(({ reason }) => reason).join('; ');
  return `${node} would weaken the safety policy (${reasons}): correct its flags, or ${alternatives.join(' and ')} if the change is intended`;
}
