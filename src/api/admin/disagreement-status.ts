/** Formats the settings on which the voters disagree for the cluster status. */
import { formatRetentionFlag, formatStorageSize } from '../../config/flag-values.ts';
import type { Disagreement, SettingValue } from '../../replication/policy/disagreements.ts';
import type { ResponseBody } from '../v1/route.ts';
import type { routes } from '../v1/routes.ts';

type DisagreementStatus = ResponseBody<typeof routes.getClusterStatus>['disagreements'][number];

export function formatDisagreement({ setting, nodes, pending }: Disagreement): DisagreementStatus {
  const formatValue = (value: SettingValue | null): string | null => {
    if (typeof value !== 'number') return value;
    if (value === Infinity) return 'unlimited';
    return setting === 'retention-bytes' ? formatStorageSize(value) : formatRetentionFlag(value);
  };
  const values = nodes.map(({ node, value }) => ({ node, value: formatValue(value) }));
  const list = values.map(({ node, value }) => `${node} ${value ?? 'not reported'}`).join('; ');
  const inForce = formatValue(pending?.inForce ?? null);
  const confirmation = pending?.confirmation ?? null;
  const status = { setting, nodes: values, isPending: pending !== null, inForce, confirmation };
  if (pending === null)
    return {
      ...status,
      message: `--${setting} differs between the voters (${list}). The leader's value applies: use the same value on all nodes`,
    };
  const effect = inForce === null ? 'No value is in force yet' : `The value in force is ${inForce}`;
  const advice =
    setting === 'archive-rules'
      ? `give all voters the same file. To remove, edit or shorten a rule, also restart one of them with --confirm-policy-change ${pending.confirmation}`
      : `start all voters with the intended value, or restart one that has it with --confirm-policy-change ${pending.confirmation}`;
  return { ...status, message: `a change of --${setting} is pending (${list}). ${effect}: ${advice}` };
}
