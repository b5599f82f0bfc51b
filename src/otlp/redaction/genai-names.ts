/**
 * The name lists for `--redact-prompts`: names that identify a GenAI span, and names of the attributes that such a span
 * keeps. Text is removed unless its name is listed here, so a new content attribute of an SDK needs no change. A
 * trailing `*` matches any suffix.
 *
 * docs/redaction.md describes these lists to operators.
 */
import { primaryAddressKeys } from '../address-keys.ts';
import { genAiKeys, callKindKeys } from '../agents/genai-keys.ts';
import { bodyKey, severityKey } from '../logs/stored-record.ts';

const toNamespacePatterns = (namespaces: readonly string[]): string[] => namespaces.map((name) => `${name}.*`);

/** Content attributes of SDKs that write outside any namespace of their own. */
const bareContentNames = [
  ...genAiKeys.args,
  ...genAiKeys.result,
  ...['input.value', 'output.value', 'all_messages_events', 'model_request_parameters'],
  ...['user_prompt', 'user_system_prompt', 'system_prompt_preview', 'response.model_output'],
];

/** A span is a GenAI span if its name, or the name of one of its attributes or events, is among these. */
export const genAiNames: readonly string[] = [
  // Conventions and tracing libraries.
  ...toNamespacePatterns(['gen_ai', 'genai', 'llm', 'ai', 'mcp', 'openinference', 'traceloop', 'langsmith']),
  ...toNamespacePatterns(['langfuse', 'braintrust', 'langwatch', 'lmnr', 'openlit', 'opik', 'agentops']),
  ...['mlflow.span*', 'retrieval.documents*', 'embedding.embeddings*', 'embedding.model_name', 'reranker.*'],
  // Providers and frameworks.
  ...toNamespacePatterns(['openai', 'anthropic', 'aws.bedrock', 'gcp.vertex.agent', 'claude_code', 'copilot_chat']),
  ...toNamespacePatterns(['langchain', 'langgraph', 'llama_index', 'llamaindex', 'crewai', 'pydantic_ai', 'litellm']),
  ...toNamespacePatterns(['haystack', 'mastra', 'spring.ai']),
  'genkit:*',
  // Any attribute that makes the agent views treat a span as a call.
  ...genAiKeys.tool,
  ...['input_tokens', 'output_tokens', 'cache_read_tokens', 'cache_creation_tokens', 'tool.output'],
  ...bareContentNames,
];

/** The context tags of Azure Application Insights share the `ai.` prefix with the AI SDK. */
export const notGenAiNames: readonly string[] = toNamespacePatterns(
  ['application', 'cloud', 'device', 'internal', 'location', 'operation', 'session', 'user'].map((tag) => `ai.${tag}`),
);

/**
 * Content attributes whose names other software may also use. They are removed from every span, but do not make it a
 * GenAI span.
 */
export const ambiguousContentNames: readonly string[] = ['final_result', 'full_command', 'new_context'];

/** Datadog also writes `span.type`, so only these values identify a GenAI span. */
export const genAiSpanTypes: ReadonlySet<string> = new Set([
  ...callKindKeys.flatMap(([key, kinds]) => (key === 'span.type' ? Object.keys(kinds) : [])),
  ...['llm', 'tool.execution', 'tool.blocked_on_user'],
]);

/** Words that identify a GenAI library wherever they occur in the name of an instrumentation scope. */
const scopeWords = [
  ...['gen[-_]?ai', 'llm', 'openinference', 'openllmetry', 'traceloop', 'langsmith', 'langfuse', 'langtrace'],
  ...['langwatch', 'openlit', 'braintrust', 'lmnr', 'agentops', 'opik'],
  ...['openai', 'anthropic', 'claude', 'mistralai', 'ollama', 'vertexai', 'vertex[._]agent', 'generativeai', 'watsonx'],
  ...['langchain(?:4j)?', 'langgraph', 'llama[-_]?index', 'crewai', 'pydantic[-_]ai', 'strands', 'autogen', 'litellm'],
  ...['semantic[-_]?kernel', 'agent[-_]framework', 'smolagents', 'dspy', 'genkit', 'mastra', 'vllm', 'copilot'],
  ...['(?:extensions|agents|spring|springframework|azure)[._-]ai', 'livekit[-_.]agents'],
  ...['modelcontextprotocol', 'fastmcp'],
];
/**
 * Words with other meanings, which count only as the name of an instrumentation. Vector stores record the retrieved
 * documents.
 */
const ambiguousScopeWords = [
  ...['mcp', 'bedrock', 'sagemaker', 'cohere', 'groq', 'together', 'replicate', 'writer', 'alephalpha', 'voyageai'],
  ...['haystack', 'agno', 'transformers', 'chromadb', 'pinecone', 'qdrant', 'weaviate', 'milvus', 'lancedb', 'marqo'],
];
export const genAiScopePattern = new RegExp(
  `^ai$|(?:(?<![a-z])(?:${scopeWords.join('|')})|instrumentation[._-](?:${ambiguousScopeWords.join('|')}))(?![a-z])`,
  'i',
);

/** Attributes whose values are names that the application chooses. These values may contain spaces. */
export const labelNames: readonly string[] = [
  ...genAiKeys.agent,
  ...genAiKeys.model,
  ...genAiKeys.conversation,
  ...genAiKeys.user,
  ...genAiKeys.tool,
  ...genAiKeys.callId,
  ...['gen_ai.agent.id', 'gen_ai.workflow.name', 'traceloop.entity.name', 'traceloop.workflow.name'],
  ...['gen_ai.system', 'gen_ai.provider.name', 'openinference.project.name', 'service.name', 'service.version'],
  ...['langsmith.metadata.session_id', 'langsmith.metadata.user_id', 'traceloop.association.properties.thread_id'],
  ...['gen_ai.evaluation.name', 'gen_ai.evaluation.score.label'],
];

/** OpenInference puts an index into the attribute names of each evaluation. */
export const evaluationLabelPattern = /^evaluations\.\d+\.evaluation\.(?:name|label|score)$/;

/**
 * Attributes whose values are enumerations or machine-generated identifiers. A value that contains whitespace is
 * removed.
 */
export const identifierNames: readonly string[] = [
  ...callKindKeys.map(([key]) => key),
  ...['gen_ai.response.id', 'gen_ai.response.finish_reasons', 'gen_ai.output.type', 'gen_ai.tool.type'],
  ...['gen_ai.agent.version', 'gen_ai.data_source.id', 'gen_ai.prompt.name'],
  ...['gen_ai.tool.status', 'gen_ai.task.status'],
  ...genAiKeys.serviceTier,
  'langsmith.metadata.ls_provider',
  ...['llm.system', 'llm.provider', 'llm.finish_reason', 'embedding.model_name', 'reranker.model_name'],
  ...['ai.model.provider', 'ai.response.id', 'ai.response.model', 'ai.response.finishReason'],
  ...['model', 'finish_reason', 'stop_reason', 'request_id'],
  ...['mcp.method.name', 'mcp.session.id', 'mcp.protocol.version'],
  // General conventions, for errors and the service map.
  ...primaryAddressKeys,
  ...['error.type', 'exception.type'],
  ...['http.request.method', 'http.method', 'http.route'],
  ...['rpc.system', 'rpc.system.name', 'rpc.method', 'rpc.status_code', 'rpc.response.status_code'],
  ...['db.system', 'db.system.name', 'messaging.system', 'messaging.system.name'],
  // Zipkin has no fields for the scope and status, so it sends them as tags.
  ...['otel.scope.name', 'otel.scope.version', 'otel.library.name', 'otel.library.version', 'otel.status_code'],
];

/** Numeric attributes that are also kept if they are strings of digits, because Zipkin has only string values. */
export const numericNames: readonly string[] = [
  ...genAiKeys.read,
  ...genAiKeys.cached,
  ...genAiKeys.cacheWritten,
  ...genAiKeys.uncached,
  ...genAiKeys.written,
  ...genAiKeys.cost,
  ...toNamespacePatterns(['gen_ai.usage', 'gen_ai.aggregated_usage']),
  ...toNamespacePatterns(['llm.token_count', 'llm.usage', 'llm.cost', 'ai.usage']),
  'gen_ai.evaluation.score.value',
  ...['max_tokens', 'temperature', 'top_p', 'top_k'].map((name) => `gen_ai.request.${name}`),
  ...['http.response.status_code', 'http.status_code', 'server.port'],
];

/** A number under one of these names is itself content, such as the result of a tool, so it is removed like text. */
export const contentNames: readonly string[] = [
  ...bareContentNames,
  ...ambiguousContentNames,
  ...['gen_ai.input.messages', 'gen_ai.output.messages', 'gen_ai.system_instructions'],
  ...['gen_ai.prompt', 'gen_ai.completion'],
  ...['gen_ai.task.input', 'gen_ai.task.output', 'gen_ai.retrieval.query', 'gen_ai.retrieval.documents'],
  ...['gen_ai.evaluation.explanation', 'mcp.request.argument', 'mcp.response.value', 'pydantic_ai.all_messages'],
  ...['llm.input_messages', 'llm.output_messages', 'llm.prompts', 'llm.prompt_template'],
  ...['llm.choices', 'llm.function_call', 'retrieval.documents', 'embedding.embeddings'],
  ...['reranker.query', 'reranker.input_documents', 'reranker.output_documents'],
  ...['traceloop.entity.input', 'traceloop.entity.output', 'tool.parameters', 'tool.result'],
  ...['ai.prompt', 'ai.value', 'ai.values', 'ai.embedding', 'ai.embeddings', 'ai.documents'],
  ...['ai.toolCall.input', 'ai.toolCall.output'],
  ...['ai.response.text', 'ai.response.object', 'ai.response.reasoning', 'ai.response.toolCalls'],
  ...['langfuse.observation.input', 'langfuse.observation.output', 'langfuse.trace.input', 'langfuse.trace.output'],
  // Attributes of events.
  ...['content', 'message', 'output', 'tool_calls', bodyKey],
].flatMap((name) => [name, `${name}.*`]);

/** Event names that are kept although they are outside the GenAI namespaces. */
export const allowedEventNames: readonly string[] = ['exception'];

/** Additional attributes that a log record keeps, provided that the value is a single word. */
export const recordMetadataNames: readonly string[] = [
  ...['event.name', severityKey],
  // Codex and Claude Code, which also send numbers as strings.
  ...['event.kind', 'call_id', 'success', 'decision', 'error_type', 'duration_ms', 'prompt_length', 'output_length'],
  ...['input', 'output', 'cached', 'cache_write', 'reasoning', 'tool'].map((kind) => `${kind}_token_count`),
];
