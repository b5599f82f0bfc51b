/** The header shared by the conversation list and the usage tables: headline, period and grouping. */
import { pushParameters, currentLocation } from '../../router.ts';
import { useSearchBox } from '../../search-box/search-box.tsx';
import { PageHeader } from '../../shared/layout.tsx';
import { PeriodButtons } from '../../shared/period-buttons.tsx';
import { SegmentedControl } from '../../shared/segmented-control.tsx';
import { toPeriodChanges } from '../explore/explore-link.ts';
import { setLastCondition } from '../traces/search-period.ts';
import { interpretSearchText } from './conversation-rows.ts';
import { type UsageGrouping, groupingLabels } from './usage-rows.ts';

interface AgentsHeaderProps {
  readonly kind: UsageGrouping;
  readonly headline: string;
}

export function AgentsHeader({ kind, headline }: AgentsHeaderProps) {
  return (
    <>
      <PageHeader title="AI agents" actions={<PeriodButtons />}>
        <p class="sentence">{headline}</p>
      </PageHeader>
      <div class="groupings">
        <SegmentedControl
          label="Group by"
          options={Object.entries(groupingLabels).map(([value, label]) => ({ value, label }))}
          value={kind}
          onChange={(option) => pushParameters({ by: option === 'conversation' ? null : option, sort: null })}
        />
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
      const q = interpretSearchText(setLastCondition(text, null));
      pushParameters({ q: q || null, ...toPeriodChanges(text) });
    },
  });
}
