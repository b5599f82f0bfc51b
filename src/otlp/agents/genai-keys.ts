/**
 * The attribute keys under which GenAI instrumentations record each field, in order of preference. Decoding, search and
 * usage reports all use this table, and `--redact-prompts` keeps the metadata among them (../redaction/genai-names.ts).
 * The keys of message content are in call.ts.
 *
 * These conventions change every few months. test/support/agents/sdk-formats.ts has a sample trace for each one.
 */
export const genAiKeys = {
  agent: ['gen_ai.agent.name', 'agent.name', 'ai.telemetry.functionId', 'graph.node.id', 'agent_id'],
  model: ['gen_ai.response.model', 'gen_ai.request.model', 'llm.model_name', 'ai.model.id', 'embedding.model_name'],
  provider: [
    'gen_ai.provider.name',
    'llm.provider',
    'ai.model.provider',
    'langsmith.metadata.ls_provider',
    'gen_ai.system',
    'llm.system',
  ],
  responseId: ['gen_ai.response.id', 'ai.response.id'],
  serviceTier: ['response', 'request'].flatMap((direction) => [
    `openai.${direction}.service_tier`,
    `gen_ai.openai.${direction}.service_tier`,
  ]),
  conversation: [
    'gen_ai.conversation.id',
    'session.id',
    'langsmith.metadata.thread_id',
    'ai.telemetry.metadata.sessionId',
    'traceloop.association.properties.session_id',
    'langfuse.session.id',
    'conversation.id',
  ],
  user: [
    'user.id',
    'enduser.id',
    'ai.telemetry.metadata.userId',
    'traceloop.association.properties.user_id',
    'langfuse.user.id',
  ],
  tool: ['gen_ai.tool.name', 'tool.name', 'ai.toolCall.name', 'tool_name'],
  callId: ['gen_ai.tool.call.id', 'tool.id', 'ai.toolCall.id', 'tool_use_id'],
  args: ['gen_ai.tool.call.arguments', 'ai.toolCall.args', 'tool_arguments', 'tool_input'],
  result: ['gen_ai.tool.call.result', 'ai.toolCall.result', 'tool_response'],
  /** Input tokens. */
  read: [
    'gen_ai.usage.input_tokens',
    'gen_ai.usage.prompt_tokens',
    'llm.token_count.prompt',
    'ai.usage.inputTokens',
    'ai.usage.promptTokens',
    'ai.usage.tokens',
  ],
  /** Input tokens served from the provider's prompt cache. */
  cached: [
    'gen_ai.usage.cache_read.input_tokens',
    'gen_ai.usage.cache_read_input_tokens',
    'gen_ai.usage.cache_read_tokens',
    'gen_ai.usage.cached_tokens',
    'gen_ai.usage.cached_input_tokens',
    'gen_ai.usage.input_tokens.cached',
    'gen_ai.usage.prompt_tokens_details.cached_tokens',
    'gen_ai.usage.details.cache_read_tokens',
    'gen_ai.usage.details.cache_read_input_tokens',
    'gen_ai.usage.details.cached_tokens',
    'gen_ai.usage.details.cached_content_tokens',
    'llm.token_count.prompt_details.cache_read',
    'llm.token_count.prompt_details.cache_input',
    'ai.usage.cachedInputTokens',
    'ai.usage.inputTokenDetails.cacheReadTokens',
    'cache_read_tokens',
  ],
  cacheWritten: [
    'gen_ai.usage.cache_creation.input_tokens',
    'gen_ai.usage.cache_write.input_tokens',
    'gen_ai.usage.cache_creation_input_tokens',
    'gen_ai.usage.cache_write_input_tokens',
    'gen_ai.usage.cache_creation_tokens',
    'gen_ai.usage.cache_write_tokens',
    'gen_ai.usage.input_tokens.cache_write',
    'gen_ai.usage.details.cache_write_tokens',
    'gen_ai.usage.details.cache_creation_input_tokens',
    'llm.token_count.prompt_details.cache_write',
    'ai.usage.inputTokenDetails.cacheWriteTokens',
    'cache_creation_tokens',
  ],
  /** LangSmith writes both cache counts as a Python dictionary. */
  inputDetails: ['gen_ai.usage.input_token_details'],
  /** Claude Code's input count, which excludes the cache. */
  uncached: ['input_tokens'],
  reasoning: [
    'gen_ai.usage.reasoning.output_tokens',
    'gen_ai.usage.reasoning_tokens',
    'gen_ai.usage.details.thoughts_tokens',
    'llm.token_count.completion_details.reasoning',
    'ai.usage.reasoningTokens',
  ],
  total: ['gen_ai.usage.total_tokens', 'llm.usage.total_tokens', 'llm.token_count.total', 'ai.usage.totalTokens'],
  /** Output tokens. */
  written: [
    'gen_ai.usage.output_tokens',
    'gen_ai.usage.completion_tokens',
    'llm.token_count.completion',
    'ai.usage.outputTokens',
    'ai.usage.completionTokens',
    'output_tokens',
  ],
  cost: ['gen_ai.usage.cost', 'operation.cost', 'llm.cost.total', 'cost_usd'],
} as const satisfies Readonly<Record<string, readonly string[]>>;

export type GenAiField = keyof typeof genAiKeys;

/** `step` is any other operation that an agent framework reports. */
export type CallKind = 'model' | 'agent' | 'tool' | 'step';

/** Attributes that identify the kind of a span, most reliable first. */
export const callKindKeys: readonly (readonly [key: string, kinds: Readonly<Record<string, CallKind>>])[] = [
  [
    'gen_ai.operation.name',
    { chat: 'model', text_completion: 'model', generate_content: 'model', invoke_agent: 'agent', execute_tool: 'tool' },
  ],
  ['openinference.span.kind', { LLM: 'model', AGENT: 'agent', TOOL: 'tool' }],
  ['traceloop.span.kind', { agent: 'agent', workflow: 'agent', tool: 'tool' }],
  ['langsmith.span.kind', { llm: 'model', tool: 'tool', chain: 'step' }],
  ['span.type', { llm_request: 'model', tool: 'tool', interaction: 'agent' }],
  ['llm.request.type', { chat: 'model', completion: 'model' }],
  [
    'ai.operationId',
    {
      'ai.generateText.doGenerate': 'model',
      'ai.streamText.doStream': 'model',
      'ai.generateObject.doGenerate': 'model',
      'ai.streamObject.doStream': 'model',
      'ai.generateText': 'agent',
      'ai.streamText': 'agent',
      'ai.toolCall': 'tool',
      'ai.generateObject': 'agent',
      'ai.streamObject': 'agent',
    },
  ],
];
