/** The lines of `quorate cluster status` about retention and clock alarms, as the nodes report them. */
import { formatAge, formatBytes } from '../../../config/flag-values.ts';
import type { RetentionStatus } from '../../../replication/maintenance/expiry.ts';
import type { ClusterStatus } from '../../client/ask-cluster.ts';

/**
 * The lines, or '' when there is nothing to say.
 * @param by the node that was asked
 * @param told the reports of the nodes that answered
 */
export function renderRetention(by: string, told: ReadonlyMap<string, ClusterStatus>): string {
  const settings = [...told].flatMap(([id, { retention }]) => (retention === undefined ? [] : [{ id, ...retention }]));
  const texts = settings.map((one) => ({ id: one.id, text: settingText(one) }));
  const [first] = texts;
  const isOne = texts.every(({ text }) => text === first?.text);
  const trimmed = told.get(by)?.retention;
  const lines: string[] = [];
  if (first !== undefined && (!isOne || first.text !== forEver || (trimmed?.trimmedTo ?? 0) > 0)) {
    const kept = isOne
      ? first.text
      : `${texts.map(({ id, text }) => `${id} ${text}`).join('; ')} (give all nodes the same value: the value of the leader counts)`;
    lines.push(`retention: ${kept}${trimmed === undefined ? '' : trimmedText(trimmed)}`);
  }
  for (const [id, { clockAlarm }] of told) if (clockAlarm != null) lines.push(`clock alarm on ${id}: ${clockAlarm}`);
  return lines.map((line) => `\n\n${line}`).join('');
}

const forEver = 'for ever';

function settingText({ ageMs, bytes }: RetentionStatus): string {
  const parts = [...(ageMs === null ? [] : [formatAge(ageMs)]), ...(bytes === null ? [] : [formatBytes(bytes)])];
  return parts.length === 0 ? forEver : parts.join(', ');
}

function trimmedText({ trimmedTo, trimmedToMs }: RetentionStatus): string {
  if (trimmedTo === 0 || trimmedToMs === null) return '; nothing has expired';
  return `; spans stored up to ${new Date(trimmedToMs).toISOString()} have expired (log entry ${trimmedTo})`;
}
