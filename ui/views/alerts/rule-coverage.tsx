/** What a rule has examined, and why it may be unable to fire. The list of rules and the backtest share these parts. */
import type { AlertCoverage, AlertRuleStatus } from '../../../src/common/alert-types.ts';
import { capitalize, pluralize } from '../../format.ts';
import { InlineCodeText } from '../../shared/inline-code-text.tsx';

type RuleKind = AlertRuleStatus['kind'];

/** Returns `12 triggers`, `12 spans` or `12 model calls`. `condition` is the threshold, if there is one. */
export function formatExamined(count: number, kind: RuleKind, condition = ''): string {
  if (kind === 'trace') return pluralize(count, 'trigger');
  return pluralize(count, /^\s*cost\b/.test(condition) ? 'model call' : 'span');
}

/** Reports the data that the rule could not use. */
export function CoverageLosses({ kind, unreadable, late }: AlertCoverage & { readonly kind: RuleKind }) {
  const unreadableText =
    kind === 'trace'
      ? `${pluralize(unreadable, 'trace')} could not be read.`
      : `${pluralize(unreadable, 'value')} could not be read.`;
  const sentences = [
    ...(unreadable === 0 ? [] : [unreadableText]),
    ...(late === 0 ? [] : [`${pluralize(late, 'span')} arrived too late to count.`]),
  ];
  return sentences.length === 0 ? null : <span class="warn">{sentences.join(' ')}</span>;
}

export function RuleWarnings({ warnings }: { readonly warnings: readonly string[] }) {
  return (
    <>
      {warnings.map((warning) => (
        <p key={warning} class="notice warn">
          <InlineCodeText text={capitalize(warning)} />
        </p>
      ))}
    </>
  );
}
