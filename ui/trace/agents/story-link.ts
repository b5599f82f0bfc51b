/** The query condition that selects all turns of a conversation, and the link to the page that shows them. */
import { formatUrl } from '../../router.ts';
import { formatQueryValue } from '../../search-box/query-syntax.ts';

export const formatConversationCondition = (conversation: string): string =>
  `conversation:${formatQueryValue(conversation)}`;

export const buildConversationLink = (conversation: string): string =>
  formatUrl({ path: '/ui/story', parameters: { q: formatConversationCondition(conversation) } });
