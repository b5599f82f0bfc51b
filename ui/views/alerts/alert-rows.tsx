/** The parts that the lists of open traces, groups and transitions share. */
import type { ComponentChildren } from 'preact';
import { useState } from 'preact/hooks';
import {
  type AlertGroup,
  type AlertGroupKey,
  alertGroupKeys,
  type OpenAlertTrace,
} from '../../../src/common/alert-types.ts';
import { formatCount } from '../../format.ts';

const collapsedCount = 6;

/** Returns the first few rows, or all of them once the user has pressed `toggle`. */
export function useCollapsedRows<Row>(rows: readonly Row[]): { listed: readonly Row[]; toggle: ComponentChildren } {
  const [isExpanded, setIsExpanded] = useState(false);
  return {
    listed: isExpanded ? rows : rows.slice(0, collapsedCount),
    toggle:
      rows.length <= collapsedCount ? null : (
        <button class="bare" aria-expanded={isExpanded} onClick={() => setIsExpanded(!isExpanded)}>
          {isExpanded ? 'Show fewer' : `Show ${formatCount(rows.length - collapsedCount)} more`}
        </button>
      ),
  };
}

/** Returns `service: cart, version: 1.2`. */
export function formatGroup(
  group: AlertGroup,
  keys: readonly AlertGroupKey[] = alertGroupKeys.filter((key) => key in group),
): string {
  const parts = keys.map((key) => (group[key] === undefined ? `no ${key}` : `${key}: ${group[key]}`));
  return parts.length === 0 ? 'Spans without a group' : parts.join(', ');
}

export function TraceCaveats({ unconfirmed, unreplicated = [] }: Pick<OpenAlertTrace, 'unconfirmed' | 'unreplicated'>) {
  return (
    <>
      {unconfirmed === true ? <span class="warn">Unconfirmed: other cells may have more spans.</span> : null}
      {unreplicated.length === 0 ? null : (
        <span class="warn">{unreplicated.join(', ')} may have had unreplicated spans.</span>
      )}
    </>
  );
}
