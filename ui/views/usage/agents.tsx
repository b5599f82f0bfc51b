/** The AI agents view: conversations, and usage by model, agent, tool and user. */
import './usage.css';
import { currentLocation } from '../../router.ts';
import { ConversationsView } from './conversations.tsx';
import { groupingLabels, type UsageGrouping } from './usage-rows.ts';
import { UsageView } from './usage.tsx';

export function AgentsView() {
  const { by = '' } = currentLocation.value.parameters;
  const isUsageTable = by !== 'conversation' && Object.hasOwn(groupingLabels, by);
  return isUsageTable ? <UsageView kind={by as Exclude<UsageGrouping, 'conversation'>} /> : <ConversationsView />;
}
