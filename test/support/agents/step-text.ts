/** The step of an agent in plain words: what is new to the model and its answer, or a tool with its result. */
import type { Step } from '../../../src/otlp/agents/conversation.ts';
import type { Message, MessagePart } from '../../../src/otlp/agents/messages.ts';
import { formatValueAsJson } from '../../../src/otlp/format-value.ts';

function partText(part: MessagePart): string {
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

const messageText = ({ role, parts }: Message): string =>
  `${role}: ${parts
    .map(partText)
    .filter((text) => text !== '')
    .join(' ')}`;

export const stepText = ({ tool, said }: Step): string =>
  tool === null
    ? said.map(messageText).join('\n')
    : `${tool.name}(${formatValueAsJson(tool.args)}) = ${formatValueAsJson(tool.result)}`;
