/** AI agents: their conversations, and what they used, by model, agent, tool and user. */
import '../services/rates.css';
import '../services/services.css';
import './usage.css';
import { useEffect } from 'preact/hooks';
import { withParameters, currentLocation, replaceLocation } from '../../router.ts';
import { ConversationsView } from './conversations.tsx';
import { kinds, type Kind } from './rows.ts';
import { UsageView } from './usage.tsx';

export function AgentsView() {
  const { by = '' } = currentLocation.value.parameters;
  const isOther = by !== 'conversation' && Object.hasOwn(kinds, by);
  return isOther ? <UsageView kind={by as Exclude<Kind, 'conversation'>} /> : <ConversationsView />;
}

/** The sums once had an address of their own. */
export function OldUsageView() {
  useEffect(
    () =>
      replaceLocation({
        ...withParameters(currentLocation.peek(), { by: currentLocation.peek().parameters['by'] ?? 'model' }),
        path: '/ui/agents',
      }),
    [],
  );
  return null;
}
