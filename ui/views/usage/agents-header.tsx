/** The header shared by the conversation list and the usage tables: headline, period and grouping. */
import type { ComponentChildren } from 'preact';
import { pushParameters, currentLocation } from '../../router.ts';
import { useSearchBox } from '../../search-box/search-box.tsx';
import { PeriodButtons } from '../../shared/period-buttons.tsx';
import { parseLastCondition, setLastCondition } from '../traces/search-period.ts';
import { interpretSearchText } from './conversation-rows.ts';
import { type UsageGrouping, groupingLabels } from './usage-rows.ts';

interface AgentsHeaderProps {
  readonly kind: UsageGrouping;
  readonly headline: string;
  /** Additional buttons. */
  readonly children?: ComponentChildren;
}

export function AgentsHeader({ kind, headline, children }: AgentsHeaderProps) {
  return (
    <>
      <header class="head">
        <h1 class="sentence">{headline}</h1>
        <PeriodButtons />
      </header>
      <div class="choices" role="group" aria-label="What is listed">
        {Object.entries(groupingLabels).map(([option, label]) => (
          <button
            key={option}
            aria-pressed={option === kind}
            onClick={() => pushParameters({ by: option === 'conversation' ? null : option, sort: null })}
          >
            {label}
          </button>
        ))}
        {children}
      </div>
    </>
  );
}

/** Configures the search box for the agent views. `label` is its placeholder. */
export function useAgentsSearchBox(label: string): void {
  useSearchBox({
    label,
    text: currentLocation.value.parameters['q'] ?? '',
    isQuery: true,
    onEnter: (text) => {
      const lastCondition = parseLastCondition(text);
      const q = interpretSearchText(setLastCondition(text, null));
      pushParameters({
        q: q || null,
        ...(lastCondition === null ? {} : { last: lastCondition, from: null, to: null }),
      });
    },
  });
}
