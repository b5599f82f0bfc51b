/**
 * The span formats of GenAI SDKs, as of their 2026 releases. `semconv` uses structured attribute values; most others
 * use JSON strings. `events` is the format of OpenTelemetry before 1.37, and of Strands.
 */
import {
  getToolCalls,
  type SdkFormat,
  toJson,
  type Json,
  type JsonMap,
  getToolResult,
  type AgentRun,
  type AgentMessage,
  getMessageText,
  type ToolCall,
  type TokenUsage,
  type SpanDescription,
} from './agent-model.ts';

export const modelName = 'opal-4';
const clientKind = 3;

const toSemconvMessages = (messages: readonly AgentMessage[]): Json =>
  messages.map(({ role, parts, finishReason }) => ({
    role,
    finish_reason: finishReason,
    parts: parts.map((part): JsonMap => {
      switch (part.kind) {
        case 'text':
          return { type: 'text', content: part.text };
        case 'thinking':
          return { type: 'reasoning', content: part.text };
        case 'image':
          return { type: 'uri', modality: 'image', mime_type: 'image/png', uri: part.url };
        case 'call':
          return { type: 'tool_call', id: part.id, name: part.name, arguments: part.args };
        default:
          return { type: 'tool_call_response', id: part.id, response: part.value };
      }
    }),
  }));

function toOpenAiMessage(chatMessage: AgentMessage): {
  readonly [key: string]: Json;
  readonly tool_calls?: readonly JsonMap[];
} {
  const result = getToolResult(chatMessage);
  if (result !== null) return { role: 'tool', tool_call_id: result.id, content: result.text };
  const calls = getToolCalls(chatMessage).map(({ id, name, args }) => ({ id, name, arguments: toJson(args) }));
  return { role: chatMessage.role, content: getMessageText(chatMessage) || undefined, tool_calls: calls };
}

const toAiSdkMessage = (chatMessage: AgentMessage): JsonMap => ({
  role: chatMessage.role,
  content:
    chatMessage.role === 'system'
      ? getMessageText(chatMessage)
      : chatMessage.parts.map((part): JsonMap => {
          switch (part.kind) {
            case 'text':
              return { type: 'text', text: part.text };
            case 'thinking':
              return { type: 'reasoning', text: part.text };
            case 'image':
              return { type: 'file', mediaType: 'image/png', data: part.url };
            case 'call':
              return { type: 'tool-call', toolCallId: part.id, toolName: part.name, input: part.args };
            default:
              return {
                ...{ type: 'tool-result', toolCallId: part.id, toolName: part.name },
                output: { type: 'json', value: part.value },
              };
          }
        }),
});

const langchainTypes = {
  system: ['system', 'SystemMessage'],
  user: ['human', 'HumanMessage'],
  assistant: ['ai', 'AIMessage'],
  tool: ['tool', 'ToolMessage'],
} as const;

function toLangChainMessage(chatMessage: AgentMessage): JsonMap {
  const [type, id] = langchainTypes[chatMessage.role];
  const result = getToolResult(chatMessage);
  const calls = getToolCalls(chatMessage).map(({ id: callId, name, args }) => ({
    id: callId,
    name,
    args,
    type: 'tool_call',
  }));
  const kwargs = {
    type,
    content: result?.text ?? getMessageText(chatMessage),
    tool_call_id: result?.id,
    tool_calls: calls,
  };
  return { lc: 1, type: 'constructor', id: ['langchain', 'schema', 'messages', id], kwargs };
}

/** Flattens nested values into dotted keys such as `prefix.0.role` and `prefix.0.tool_calls.1.name`. */
function flattenToAttributes(prefix: string, value: Json): JsonMap {
  if (typeof value !== 'object' || value === null) return { [prefix]: value };
  return Object.assign(
    {},
    ...Object.entries(value).map(([key, child]) => flattenToAttributes(`${prefix}.${key}`, child)),
  ) as JsonMap;
}

const toUsageAttributes = (usage: TokenUsage, names: Partial<Record<keyof TokenUsage, string>>): JsonMap =>
  Object.fromEntries(Object.entries(names).map(([field, name]) => [name, usage[field as keyof TokenUsage]]));
const toGenAiUsage = (usage: TokenUsage, prefix = 'gen_ai.usage.'): JsonMap =>
  toUsageAttributes(usage, {
    input: `${prefix}input_tokens`,
    output: `${prefix}output_tokens`,
    cacheRead: `${prefix}cache_read.input_tokens`,
    reasoning: `${prefix}reasoning.output_tokens`,
  });

/** Serializes JSON with non-ASCII characters escaped, as Python does by default. */
const toAsciiJson = (value: Json): string =>
  toJson(value).replaceAll(
    /[\u0080-\uffff]/g,
    (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`,
  );

const toAgentAttributes = ({ name }: AgentRun): JsonMap => ({
  'gen_ai.operation.name': 'invoke_agent',
  'gen_ai.provider.name': 'anthropic',
  'gen_ai.agent.name': name,
});
const chatAttributes: JsonMap = {
  'gen_ai.operation.name': 'chat',
  'gen_ai.provider.name': 'anthropic',
  'gen_ai.request.model': modelName,
  'gen_ai.response.model': modelName,
};
const toToolAttributes = ({ name, id }: ToolCall): JsonMap => ({
  'gen_ai.operation.name': 'execute_tool',
  'gen_ai.tool.name': name,
  'gen_ai.tool.call.id': id,
  'gen_ai.tool.type': 'function',
});

function toMessageAttributes(
  [system, ...history]: readonly AgentMessage[],
  reply: AgentMessage | null,
  encode: (value: Json) => Json = toJson,
): JsonMap {
  return {
    'gen_ai.system_instructions': system && encode([{ type: 'text', content: getMessageText(system) }]),
    'gen_ai.input.messages': encode(toSemconvMessages(history)),
    'gen_ai.output.messages': reply === null ? undefined : encode(toSemconvMessages([reply])),
  };
}

const describeJsonTool = (call: ToolCall): SpanDescription => ({
  name: `execute_tool ${call.name}`,
  attributes: {
    ...toToolAttributes(call),
    'gen_ai.tool.call.arguments': toJson(call.args),
    'gen_ai.tool.call.result': call.result === null ? undefined : toJson(call.result),
  },
});

const toTraceloopAttributes = ({ session, user }: AgentRun): JsonMap => ({
  'traceloop.association.properties.session_id': session,
  'traceloop.association.properties.user_id': user,
});

export const sdkFormats = {
  semconv: {
    scope: 'opentelemetry.instrumentation.anthropic',
    agent: (run) => ({
      name: `invoke_agent ${run.name}`,
      attributes: { ...toAgentAttributes(run), 'gen_ai.conversation.id': run.session, 'user.id': run.user },
    }),
    chat: (history, reply, usage, { session }) => ({
      name: `chat ${modelName}`,
      kind: clientKind,
      attributes: {
        ...chatAttributes,
        'gen_ai.conversation.id': session,
        ...toGenAiUsage(usage),
        ...toMessageAttributes(history, reply, (value) => value),
      },
    }),
    tool: (call) => ({
      name: `tools/call ${call.name}`,
      kind: clientKind,
      attributes: {
        'mcp.method.name': 'tools/call',
        ...toToolAttributes(call),
        'gen_ai.tool.call.arguments': call.args,
        'gen_ai.tool.call.result': call.result,
      },
    }),
  },
  // The root span reports the total usage of all calls under the same keys. The application adds `session.id`.
  'ai-sdk-7': {
    scope: 'gen_ai',
    agent: (run) => ({
      name: `invoke_agent ${modelName}`,
      attributes: {
        ...toAgentAttributes(run),
        'session.id': run.session,
        ...toGenAiUsage(run.totalUsage),
        ...toMessageAttributes(run.priorMessages, run.reply),
      },
    }),
    chat: (history, reply, usage) => ({
      name: `chat ${modelName}`,
      kind: clientKind,
      attributes: { ...chatAttributes, ...toGenAiUsage(usage), ...toMessageAttributes(history, reply) },
    }),
    tool: describeJsonTool,
  },
  // Tool results have the role "user".
  'pydantic-ai': {
    scope: 'pydantic-ai',
    agent: (run) => ({
      name: `invoke_agent ${run.name}`,
      attributes: {
        ...toAgentAttributes(run),
        'gen_ai.conversation.id': run.session,
        ...toGenAiUsage(run.totalUsage, 'gen_ai.aggregated_usage.'),
        'pydantic_ai.all_messages': toJson(toSemconvMessages([...run.priorMessages, run.reply])),
        final_result: getMessageText(run.reply),
      },
    }),
    chat: (history, reply, usage, run) => ({
      name: `chat ${modelName}`,
      kind: clientKind,
      attributes: {
        ...chatAttributes,
        'gen_ai.agent.name': run.name,
        'gen_ai.conversation.id': run.session,
        ...toGenAiUsage(usage),
        'operation.cost': usage.cost,
        ...toMessageAttributes(
          history.map((chatMessage) => (chatMessage.role === 'tool' ? { ...chatMessage, role: 'user' } : chatMessage)),
          reply,
        ),
      },
    }),
    tool: describeJsonTool,
  },
  openllmetry: {
    scope: 'opentelemetry.instrumentation.openai.v1',
    agent: (run) => ({
      name: `${run.name}.agent`,
      attributes: { 'traceloop.span.kind': 'agent', ...toAgentAttributes(run), ...toTraceloopAttributes(run) },
    }),
    chat: (history, reply, usage) => ({
      name: 'openai.chat',
      kind: clientKind,
      attributes: { ...chatAttributes, ...toGenAiUsage(usage), ...toMessageAttributes(history, reply, toAsciiJson) },
    }),
    tool: describeJsonTool,
  },
  'openllmetry-old': {
    scope: 'opentelemetry.instrumentation.openai.v1',
    agent: (run) => ({
      name: `${run.name}.agent`,
      attributes: { 'traceloop.span.kind': 'agent', 'traceloop.entity.name': run.name, ...toTraceloopAttributes(run) },
    }),
    chat: (history, reply, usage) => ({
      name: 'openai.chat',
      kind: clientKind,
      attributes: {
        'gen_ai.system': 'OpenAI',
        'llm.request.type': 'chat',
        'gen_ai.request.model': modelName,
        ...toUsageAttributes(usage, {
          input: 'gen_ai.usage.prompt_tokens',
          output: 'gen_ai.usage.completion_tokens',
          cacheRead: 'gen_ai.usage.cache_read_input_tokens',
        }),
        ...flattenToAttributes('gen_ai.prompt', history.map(toOpenAiMessage)),
        ...(reply === null ? {} : flattenToAttributes('gen_ai.completion', [toOpenAiMessage(reply)])),
      },
    }),
    tool: ({ name, args, result }) => ({
      name: `${name}.tool`,
      attributes: {
        'traceloop.span.kind': 'tool',
        'traceloop.entity.name': name,
        'traceloop.entity.input': toAsciiJson({ args: [], kwargs: args }),
        'traceloop.entity.output': toAsciiJson(result),
      },
    }),
  },
  // Also used by LangGraph, CrewAI and the OpenAI Agents SDK.
  openinference: {
    scope: 'openinference.instrumentation.openai_agents',
    agent: ({ name, session, user }) => ({
      name,
      attributes: {
        'openinference.span.kind': 'AGENT',
        'agent.name': name,
        'graph.node.id': name,
        'session.id': session,
        'user.id': user,
      },
    }),
    chat: (history, reply, usage, { session }) => {
      const flattenMessages = (prefix: string, chatMessages: readonly AgentMessage[]): JsonMap => {
        const messages = chatMessages.map(toOpenAiMessage).map(({ tool_calls: calls = [], ...chatMessage }) => ({
          message: {
            ...chatMessage,
            tool_calls: calls.map(({ id, ...functionCall }) => ({ tool_call: { id, function: functionCall } })),
          },
        }));
        return flattenToAttributes(prefix, messages);
      };
      return {
        name: 'response',
        attributes: {
          'openinference.span.kind': 'LLM',
          'llm.system': 'openai',
          'llm.model_name': modelName,
          'session.id': session,
          ...toUsageAttributes(usage, {
            input: 'llm.token_count.prompt',
            output: 'llm.token_count.completion',
            cacheRead: 'llm.token_count.prompt_details.cache_read',
            cost: 'llm.cost.total',
          }),
          'input.value': toJson(history.map(toOpenAiMessage)),
          ...flattenMessages('llm.input_messages', history),
          ...(reply === null ? {} : flattenMessages('llm.output_messages', [reply])),
        },
      };
    },
    tool: ({ name, args, result }) => ({
      name,
      attributes: {
        'openinference.span.kind': 'TOOL',
        'tool.name': name,
        'input.value': toJson(args),
        'output.value': toJson(result),
      },
    }),
  },
  'ai-sdk-5': {
    scope: 'ai',
    agent: (run) => ({
      name: 'ai.generateText',
      attributes: {
        'ai.operationId': 'ai.generateText',
        'ai.telemetry.functionId': run.name,
        'ai.telemetry.metadata.sessionId': run.session,
        'ai.model.id': modelName,
        'ai.response.text': getMessageText(run.reply),
        ...toUsageAttributes(run.totalUsage, { input: 'ai.usage.inputTokens', output: 'ai.usage.outputTokens' }),
      },
    }),
    chat: (history, reply, usage) => {
      const calls = reply === null ? [] : getToolCalls(reply);
      return {
        name: 'ai.generateText.doGenerate',
        attributes: {
          'ai.operationId': 'ai.generateText.doGenerate',
          'ai.model.id': modelName,
          'ai.model.provider': 'anthropic.messages',
          'ai.prompt.messages': toJson(history.map(toAiSdkMessage)),
          'ai.response.text': reply === null ? undefined : getMessageText(reply),
          'ai.response.toolCalls':
            calls.length === 0
              ? undefined
              : toJson(calls.map(({ id, name, args }) => ({ toolCallId: id, toolName: name, input: args }))),
          ...toUsageAttributes(usage, {
            input: 'ai.usage.inputTokens',
            output: 'ai.usage.outputTokens',
            cacheRead: 'ai.usage.cachedInputTokens',
          }),
        },
      };
    },
    tool: ({ id, name, args, result }) => ({
      name: 'ai.toolCall',
      attributes: {
        'ai.operationId': 'ai.toolCall',
        'ai.toolCall.name': name,
        'ai.toolCall.id': id,
        'ai.toolCall.args': toJson(args),
        'ai.toolCall.result': toJson(result),
      },
    }),
  },
  events: {
    scope: 'strands-agents',
    agent: (run) => ({
      name: `invoke_agent ${run.name}`,
      attributes: { ...toAgentAttributes(run), 'session.id': run.session, ...toGenAiUsage(run.totalUsage) },
    }),
    chat: (history, reply, usage) => {
      const events = history.map((chatMessage) => {
        const result = getToolResult(chatMessage);
        const { tool_calls: calls = [] } = toOpenAiMessage(chatMessage);
        const content = result?.text ?? getMessageText(chatMessage);
        const eventAttributes = { id: result?.id, content, tool_calls: calls.length === 0 ? undefined : toJson(calls) };
        return { name: `gen_ai.${chatMessage.role}.message`, attributes: eventAttributes };
      });
      const choice = reply && { message: toJson(toOpenAiMessage(reply)), finish_reason: 'end_turn', index: 0 };
      return {
        name: 'chat',
        attributes: {
          'gen_ai.operation.name': 'chat',
          'gen_ai.system': 'strands-agents',
          'gen_ai.request.model': modelName,
          ...toGenAiUsage(usage),
        },
        events: choice === null ? events : [...events, { name: 'gen_ai.choice', attributes: choice }],
      };
    },
    tool: describeJsonTool,
  },
  // A chain span repeats the token counts of the calls inside it.
  langsmith: {
    scope: 'langsmith',
    agent: (run) => ({
      name: 'RunnableSequence',
      attributes: {
        'langsmith.span.kind': 'chain',
        'langsmith.metadata.thread_id': run.session,
        'gen_ai.operation.name': 'chain',
        'gen_ai.completion': toJson({ messages: [...run.priorMessages, run.reply].map(toLangChainMessage) }),
        ...toGenAiUsage(run.totalUsage),
      },
    }),
    chat: (history, reply, usage, { session }) => ({
      name: 'ChatAnthropic',
      attributes: {
        'langsmith.span.kind': 'llm',
        'langsmith.metadata.thread_id': session,
        'gen_ai.operation.name': 'chat',
        'gen_ai.system': 'anthropic',
        'gen_ai.request.model': modelName,
        ...toUsageAttributes(usage, { input: 'gen_ai.usage.input_tokens', output: 'gen_ai.usage.output_tokens' }),
        'gen_ai.prompt': toJson({ messages: [history.map(toLangChainMessage)] }),
        'gen_ai.completion':
          reply === null
            ? undefined
            : toJson({ generations: [[{ text: getMessageText(reply), message: toLangChainMessage(reply) }]] }),
      },
    }),
    tool: ({ name, args, result }) => ({
      name,
      attributes: {
        'langsmith.span.kind': 'tool',
        'gen_ai.operation.name': 'execute_tool',
        'gen_ai.prompt': toJson(args),
        'gen_ai.completion': toJson({ output: result }),
      },
    }),
  },
  // `input_tokens` excludes cached tokens. Model responses are not recorded.
  'claude-code': {
    scope: 'com.anthropic.claude_code.tracing',
    agent: ({ session, user, question, turn }) => ({
      name: 'claude_code.interaction',
      attributes: {
        'span.type': 'interaction',
        'session.id': session,
        'user.id': user,
        user_prompt: getMessageText(question),
        'interaction.sequence': turn + 1,
      },
    }),
    chat: (_, reply, { input, output, cacheRead }, { session }) => ({
      name: 'claude_code.llm_request',
      attributes: {
        'span.type': 'llm_request',
        'session.id': session,
        model: modelName,
        'gen_ai.system': 'anthropic',
        'gen_ai.request.model': modelName,
        input_tokens: input - cacheRead,
        output_tokens: output,
        cache_read_tokens: cacheRead,
        cache_creation_tokens: 0,
        success: reply !== null,
      },
    }),
    tool: ({ id, name, args, result }) => ({
      name: 'claude_code.tool',
      attributes: { 'span.type': 'tool', tool_name: name, tool_use_id: id, tool_input: toJson(args) },
      events: [{ name: 'tool.output', attributes: { output: toJson(result) } }],
    }),
  },
} as const satisfies Record<string, SdkFormat>;

export type SdkFormatName = keyof typeof sdkFormats;
export const sdkFormatNames = Object.keys(sdkFormats) as SdkFormatName[];
