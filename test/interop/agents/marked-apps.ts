/**
 * Agents for the redaction test, in each SDK of docs/agents.md that supports an OpenAI-compatible model. All of their
 * content contains a marker word, which the test searches for on disk. Each agent is asked two questions, and calls a
 * tool once for each. For the second question, the tool throws and the model then rejects the request.
 */
import { type AgentApp, createPythonInstaller, pythonTracingSetup, createAiSdkInstaller } from './agent-apps.ts';

export const markerPrefix = 'zebrafinch';

/** A different word for each kind of content, so that a failure shows which kind was stored. */
export const markers = {
  prompt: `${markerPrefix}prompt`,
  instruction: `${markerPrefix}instruction`,
  description: `${markerPrefix}description`,
  argument: `${markerPrefix}argument`,
  result: `${markerPrefix}result`,
  document: `${markerPrefix}document`,
  response: `${markerPrefix}response`,
  toolError: `${markerPrefix}toolerror`,
  modelError: `${markerPrefix}modelerror`,
} as const;
export type ContentKind = keyof typeof markers;

/** The second question contains this word, and the model forwards it to the tool. */
export const failureWord = 'misplaced';

export interface MarkedApp extends AgentApp {
  /** Content that the app never produces, or that its SDK does not put into spans. */
  readonly unsentContent?: readonly ContentKind[];
  readonly env?: Readonly<Record<string, string>>;
}

/** A list literal that is valid in both JavaScript and Python. */
const questions = JSON.stringify([`Where is my ${markers.prompt}?`, `Where is my ${failureWord} ${markers.prompt}?`]);
const instruction = JSON.stringify(`You find ${markers.instruction} orders.`);
const document = JSON.stringify(`A page on ${markers.document} delivery`);

const renderAiSdkProgram = (integration: string): string => `
import { createOpenAI } from '@ai-sdk/openai';
import { LegacyOpenTelemetry, OpenTelemetry } from '@ai-sdk/otel';
import { trace } from '@opentelemetry/api';
import { OTLPTraceExporter } from '@opentelemetry/exporter-trace-otlp-proto';
import { resourceFromAttributes } from '@opentelemetry/resources';
import { TracerProvider, BatchSpanProcessor } from '@opentelemetry/sdk-trace';
import { embed, generateText, isStepCount, jsonSchema, registerTelemetry, rerank, tool } from 'ai';

const addSession = {
  onStart: (span) => span.setAttribute('session.id', process.env.CONVERSATION),
  ...{ onEnd() {}, async forceFlush() {}, async shutdown() {} },
};
const provider = new TracerProvider({
  resource: resourceFromAttributes({ 'service.name': process.env.OTEL_SERVICE_NAME }),
  spanProcessors: [addSession, new BatchSpanProcessor({ exporter: new OTLPTraceExporter() })],
});
trace.setGlobalTracerProvider(provider);
registerTelemetry(${integration});
const openai = createOpenAI({ baseURL: process.env.MODEL_URL + '/v1', apiKey: 'none' });
const find_order = tool({
  description: 'Finds ${markers.description} orders',
  inputSchema: jsonSchema({ type: 'object', properties: { order: { type: 'string' } }, required: ['order'] }),
  execute: async ({ order }) => {
    if (order.includes('${failureWord}')) throw new Error('no ${markers.toolError} here');
    return { city: '${markers.result}' };
  },
});
const questions = ${questions};
for (const prompt of questions)
  await generateText({
    ...{ model: openai.chat('opal-4'), system: ${instruction}, prompt, tools: { find_order } },
    ...{ stopWhen: isStepCount(5), maxRetries: 0, telemetry: { functionId: 'support' } },
  }).catch(console.error);
await embed({ model: openai.embedding('opal-embed'), value: ${document} });
const reranker = {
  ...{ specificationVersion: 'v4', provider: 'local', modelId: 'opal-rerank' },
  doRerank: async () => ({ ranking: [{ index: 0, relevanceScore: 1 }] }),
};
await rerank({ model: reranker, query: questions[0], documents: [${document}] });
await provider.shutdown();
`;

/** Returns the source of a Python app. `setup` must define `ask(question)`, and can use the function `find_order`. */
const createPythonApp = (setup: string, epilogue = ''): string => `${pythonTracingSetup}
import traceback
conversation = os.environ["CONVERSATION"]

def find_order(order: str) -> str:
    """Finds ${markers.description} orders"""
    if "${failureWord}" in order:
        raise ValueError("no ${markers.toolError} here")
    return "It is in ${markers.result}"
${setup}
for question in ${questions}:
    try:
        ask(question)
    except Exception:
        traceback.print_exc()
${epilogue}
provider.shutdown()
`;

const pydanticAi = `
from pydantic_ai import Agent
from pydantic_ai.models.openai import OpenAIChatModel
from pydantic_ai.providers.openai import OpenAIProvider

Agent.instrument_all()
model = OpenAIChatModel("opal-4", provider=OpenAIProvider(base_url=url, api_key="none"))
agent = Agent(model, name="support", instructions=${instruction}, tools=[find_order])

def ask(question):
    agent.run_sync(question, conversation_id=conversation)
`;

const langGraph = `
from langchain_core.documents import Document
from langchain_core.messages import HumanMessage, SystemMessage
from langchain_core.retrievers import BaseRetriever
from langchain_core.tools import tool
from langchain_openai import ChatOpenAI
from langgraph.graph import START, MessagesState, StateGraph
from langgraph.prebuilt import ToolNode, tools_condition

class Pages(BaseRetriever):
    def _get_relevant_documents(self, query, *, run_manager):
        return [Document(${document}, metadata={"title": ${document}})]

def support(state):
    Pages().invoke(state["messages"][1].content)
    return {"messages": [model.invoke(state["messages"])]}

tools = [tool(find_order)]
model = ChatOpenAI(model="opal-4", base_url=url, api_key="none", max_retries=0).bind_tools(tools)
graph = StateGraph(MessagesState)
graph.add_node("support", support)
graph.add_node("tools", ToolNode(tools, handle_tool_errors=True))
graph.add_edge(START, "support")
graph.add_conditional_edges("support", tools_condition)
graph.add_edge("tools", "support")

def ask(question):
    graph.compile().invoke(
        {"messages": [SystemMessage(${instruction}), HumanMessage(question)]},
        {"metadata": {"session_id": conversation, "thread_id": conversation, "topic": question}},
    )
`;

const renderOpenInferenceSetup = (library: string, instrumentor: string): string => `
from openinference.instrumentation.${library} import ${instrumentor}
${instrumentor}().instrument(tracer_provider=provider)
`;

const openLlmetry = `
from opentelemetry.instrumentation.langchain import LangchainInstrumentor
from opentelemetry.instrumentation.openai import OpenAIInstrumentor
LangchainInstrumentor().instrument(tracer_provider=provider)
OpenAIInstrumentor().instrument(tracer_provider=provider)
`;

const openAiEmbedding = `
import openai
openai.OpenAI(base_url=url, api_key="none").embeddings.create(model="opal-embed", input=${document})
`;

const langSmithFlush = `
from langchain_core.tracers.langchain import wait_for_all_tracers
wait_for_all_tracers()
`;

const openAiAgents = `
import agents, openai
from openinference.instrumentation import using_session

# The default processor would upload traces to OpenAI.
agents.set_trace_processors([])
${renderOpenInferenceSetup('openai_agents', 'OpenAIAgentsInstrumentor')}
model = agents.OpenAIChatCompletionsModel("opal-4", openai.AsyncOpenAI(base_url=url, api_key="none", max_retries=0))
agent = agents.Agent(name="support", instructions=${instruction}, model=model, tools=[agents.function_tool(find_order)])

def ask(question):
    with using_session(conversation):
        agents.Runner.run_sync(agent, question)
`;

const strands = `
from strands import Agent, tool
from strands.models.openai import OpenAIModel

def ask(question):
    model = OpenAIModel(client_args={"base_url": url, "api_key": "none", "max_retries": 0}, model_id="opal-4")
    Agent(
        model=model, name="support", system_prompt=${instruction}, tools=[tool(find_order)],
        trace_attributes={"session.id": conversation}, callback_handler=None,
    )(question)
`;

const crewAi = `
from crewai import LLM, Agent, Crew, Task
from crewai.tools import tool
from openinference.instrumentation import using_session
${renderOpenInferenceSetup('crewai', 'CrewAIInstrumentor')}
${renderOpenInferenceSetup('openai', 'OpenAIInstrumentor')}

def ask(question):
    agent = Agent(
        role="support", goal=${instruction}, backstory=${instruction}, tools=[tool("find_order")(find_order)],
        llm=LLM(model="opal-4", provider="openai", base_url=url, api_key="none", max_retries=0), max_retry_limit=0,
    )
    with using_session(conversation):
        Crew(agents=[agent], tasks=[Task(description=question, expected_output=${instruction}, agent=agent)]).kickoff()
`;

export const markedApps: readonly MarkedApp[] = [
  {
    sdk: 'AI SDK',
    prepare: createAiSdkInstaller(renderAiSdkProgram('new OpenTelemetry({ embedding: true, reranking: true })')),
  },
  { sdk: 'AI SDK, legacy format', prepare: createAiSdkInstaller(renderAiSdkProgram('new LegacyOpenTelemetry()')) },
  {
    sdk: 'pydantic-ai',
    prepare: createPythonInstaller(createPythonApp(pydanticAi)),
    // The tool's error ends the run before the model can return its own error.
    unsentContent: ['document', 'modelError'],
  },
  {
    sdk: 'LangGraph with OpenInference',
    prepare: createPythonInstaller(
      createPythonApp(renderOpenInferenceSetup('langchain', 'LangChainInstrumentor') + langGraph),
    ),
  },
  {
    sdk: 'LangGraph with OpenLLMetry',
    prepare: createPythonInstaller(createPythonApp(openLlmetry + langGraph, openAiEmbedding)),
  },
  {
    sdk: 'LangGraph with LangSmith',
    prepare: createPythonInstaller(
      createPythonApp(`os.environ["LANGSMITH_ENDPOINT"] = url${langGraph}`, langSmithFlush),
    ),
    env: { LANGSMITH_TRACING: 'true', LANGSMITH_OTEL_ENABLED: 'true', LANGSMITH_OTEL_ONLY: 'true' },
  },
  {
    sdk: 'OpenAI Agents with OpenInference',
    prepare: createPythonInstaller(createPythonApp(openAiAgents)),
    unsentContent: ['document', 'toolError'],
  },
  {
    sdk: 'Strands',
    unsentContent: ['document'],
    prepare: createPythonInstaller(createPythonApp(strands), {
      name: 'python-strands-2',
      packages: ['strands-agents[openai,otel]==1.72.0'],
    }),
  },
  {
    sdk: 'CrewAI with OpenInference',
    unsentContent: ['document'],
    prepare: createPythonInstaller(createPythonApp(crewAi), {
      name: 'python-crewai-3',
      olderPython: '3.13',
      packages: [
        'crewai==1.15.57',
        'opentelemetry-exporter-otlp-proto-http==1.46.2',
        'openinference-instrumentation-crewai==1.1.21',
        'openinference-instrumentation-openai==0.1.82',
      ],
    }),
    env: {
      ...{ CREWAI_DISABLE_TELEMETRY: 'true', CREWAI_DISABLE_TRACKING: 'true', CREWAI_DISABLE_VERSION_CHECK: 'true' },
      ...{ CREWAI_TRACING_ENABLED: 'false', ANONYMIZED_TELEMETRY: 'false' },
    },
  },
];
