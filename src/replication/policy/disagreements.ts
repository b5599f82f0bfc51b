/**
 * Finds the settings that affect the whole cluster, and on which the voters do not agree. Any client may read the
 * result, so it contains no secrets, no digests of secrets, and no rules of tenants.
 */
import {
  formatConfirmation,
  type LeaderSetting,
  type LeaderSettings,
  leaderSettings,
  opaqueSettings,
  type RetentionSetting,
  retentionSettings,
} from '../../common/safety-policy.ts';
import type { NodeId, QueryRule, RecordedSetting, RetentionRecord, RetentionValues } from '../../raft/types.ts';
import { isSameRetention, type VoterRetention } from './retention-plan.ts';

/** Limits are in milliseconds or bytes, and Infinity if there is none. Other values are described in text. */
export type SettingValue = number | string;

export interface Disagreement {
  readonly setting: RetentionSetting | LeaderSetting;
  /** The value of each voter, or null if it has not reported one. */
  readonly nodes: readonly { readonly node: NodeId; readonly value: SettingValue | null }[];
  /** Null if the leader's value applies. `inForce` is null until enough voters have reported. */
  readonly pending: { readonly inForce: SettingValue | null; readonly confirmation: string } | null;
}

interface VoterSettings extends VoterRetention {
  readonly leaderSettings: LeaderSettings | null;
}

export const listDisagreements = (voters: readonly VoterSettings[], inForce: RetentionRecord): Disagreement[] => [
  ...retentionSettings.flatMap(
    (setting) =>
      (setting === 'archive-rules'
        ? findPendingRules(inForce[setting], voters)
        : findPendingChange(setting, inForce[setting], voters)) ?? [],
  ),
  ...leaderSettings.flatMap((setting) => findLeaderDisagreement(setting, voters) ?? []),
];

function findPendingRules(
  { version, value: inForce = [] }: RetentionRecord['archive-rules'],
  voters: readonly VoterSettings[],
): Disagreement | null {
  const setting = 'archive-rules';
  const values = voters.map(({ flags }) => flags?.[setting]);
  if (values.every((rules) => rules === undefined || isSameRetention(setting, rules, inForce))) return null;
  const getLabel = createLabeler();
  const describe = (rules: readonly QueryRule[]): string =>
    rules.length === 0
      ? 'no rules'
      : `variant ${getLabel(
          rules
            .map((rule) => JSON.stringify(rule))
            .toSorted()
            .join(),
        )}`;
  return {
    setting,
    pending: { inForce: describe(inForce), confirmation: formatConfirmation(setting, version) },
    nodes: voters.map(({ node }, position) => ({ node, value: values[position] ? describe(values[position]) : null })),
  };
}

type PeriodSetting = Exclude<RetentionSetting, 'archive-rules'>;

function findPendingChange<Setting extends PeriodSetting>(
  setting: Setting,
  { version, value: inForce }: RecordedSetting<RetentionValues[Setting]>,
  voters: readonly VoterSettings[],
): Disagreement | null {
  type Value = RetentionValues[Setting];
  const values = voters.map(({ flags }) => flags?.[setting]);
  const isPending = (value: Value | undefined): boolean =>
    value !== undefined && (inForce === undefined ? value !== null : !isSameRetention(setting, value, inForce));
  if (!values.some(isPending)) return null;
  const getLabel = createLabeler();
  const describe = (value: RetentionValues[PeriodSetting] | undefined): SettingValue | null => {
    if (value === undefined) return null;
    if (value === null || typeof value === 'number') return value ?? Infinity;
    const rules = value.flatMap(({ service, days, tenant }) => (tenant === undefined ? `${service}=${days}d` : []));
    const tenantRules = value.filter(({ tenant }) => tenant !== undefined).map((rule) => JSON.stringify(rule));
    if (tenantRules.length > 0) rules.push(`tenant rules ${getLabel(tenantRules.toSorted().join())}`);
    return rules.length === 0 ? Infinity : rules.join(',');
  };
  return {
    setting,
    pending: { inForce: describe(inForce), confirmation: formatConfirmation(setting, version) },
    nodes: voters.map(({ node }, position) => ({ node, value: describe(values[position]) })),
  };
}

function findLeaderDisagreement(setting: LeaderSetting, voters: readonly VoterSettings[]): Disagreement | null {
  const values = voters.map((voter) => voter.leaderSettings?.[setting]);
  if (new Set(values.filter((value) => value !== undefined)).size <= 1) return null;
  const getLabel = createLabeler();
  const describe = (value: string | null): string => {
    if (value === null) return 'not set';
    return opaqueSettings.has(setting) ? `variant ${getLabel(value)}` : value;
  };
  const nodes = voters.map(({ node }, position) => {
    const value = values[position];
    return { node, value: value === undefined ? null : describe(value) };
  });
  return { setting, nodes, pending: null };
}

/** Returns a function that labels distinct values with A, B and so on. */
function createLabeler(): (value: string) => string {
  const values: string[] = [];
  return (value) => {
    if (!values.includes(value)) values.push(value);
    return String.fromCodePoint(0x41 + values.indexOf(value));
  };
}
