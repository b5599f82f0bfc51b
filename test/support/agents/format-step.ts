/** Formats an agent step as plain text: the model's new input and its response, or a tool call and its result. */
import type { ConversationStep } from '../../../src/otlp/agents/conversation.ts';
import type { ChatMessage, MessagePart } from '../../../src/otlp/agents/messages.ts';
import { formatValueAsJson } from '../../../src/otlp/format-value.ts';

function formatPart(part: MessagePart): string {
  switch (part.kind) {
    case 'text':
      return part.text;
    case 'thinking':
      return '';
    case 'call':
      return `${part.name}(${formatValueAsJson(part.args)})`;
    case 'result':
      return `= ${formatValueAsJson(part.value)}`;
    case 'file':
      return '';
    default:
      return `?${formatValueAsJson(part.value)}`;
  }
}

const formatMessage = ({ role, parts }: ChatMessage): string =>
  `${role}: ${parts
    .map(formatPart)
    .filter((text) => text !== '')
    .join(' ')}`;

/** `said` holds the step's new messages. */
export const formatStep = ({ tool, said }: ConversationStep): string =>
  tool === null
    ? said.map(formatMessage).join('\n')
    : `${tool.name}(${formatValueAsJson(tool.args)}) = ${formatValueAsJson(tool.result)}`;
