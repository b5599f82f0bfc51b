/**
 * The same agent in three popular SDKs, each with the instrumentation that its documentation recommends. The agent is
 * asked where an order is, calls a tool, and responds. MODEL_URL is the model's address, and OTEL_* configures the
 * exporter.
 */
import { join } from 'node:path';
import { installPythonPackages, install, type Skip } from '../install.ts';

export interface AgentApp {
  readonly sdk: string;
  /** Installs the app, and returns its command and working directory. */
  readonly prepare: (skip: Skip) => Promise<{ readonly command: readonly [string, ...string[]]; readonly cwd: string }>;
}

/** Inherits only PATH, because the host's environment may contain API keys for real models. */
export const createAppEnvironment = (app: {
  readonly service: string;
  readonly modelUrl: string;
  readonly otlpUrl: string;
}): Record<string, string> => ({
  PATH: process.env['PATH'] ?? '',
  MODEL_URL: app.modelUrl,
  CONVERSATION: `about ${app.service}`,
  OTEL_SERVICE_NAME: app.service,
  OTEL_EXPORTER_OTLP_ENDPOINT: app.otlpUrl,
  // The mock model is also the proxy, so it rejects and records every request to another host.
  ...Object.fromEntries(['HTTP_PROXY', 'HTTPS_PROXY', 'http_proxy', 'https_proxy'].map((name) => [name, app.modelUrl])),
  ...{ NO_PROXY: '127.0.0.1', no_proxy: '127.0.0.1', NODE_USE_ENV_PROXY: '1' },
  ...{ DO_NOT_TRACK: '1', LANGSMITH_TRACING: 'false', AWS_EC2_METADATA_DISABLED: 'true' },
});

const aiSdkProgram = `
import { createOpenAI } from '@ai-sdk/openai';
import { OpenTelemetry } from '@ai-sdk/otel';
import { trace } from '@opentelemetry/api';
import { OTLPTraceExporter } from '@opentelemetry/exporter-trace-otlp-proto';
import { defaultResource, resourceFromAttributes } from '@opentelemetry/resources';
import { TracerProvider, BatchSpanProcessor } from '@opentelemetry/sdk-trace';
import { generateText, isStepCount, jsonSchema, registerTelemetry, tool } from 'ai';

const provider = new TracerProvider({
  resource: resourceFromAttributes({ 'service.name': process.env.OTEL_SERVICE_NAME }),
  spanProcessors: [new BatchSpanProcessor({ exporter: new OTLPTraceExporter() })],
});
trace.setGlobalTracerProvider(provider);
registerTelemetry(new OpenTelemetry({ enrichSpan: () => ({ 'session.id': process.env.CONVERSATION }) }));
const openai = createOpenAI({ baseURL: process.env.MODEL_URL + '/v1', apiKey: 'none' });
await generateText({
  model: openai.chat('opal-4'),
  system: 'You find orders.',
  prompt: 'Where is order 4711?',
  tools: {
    find_order: tool({
      description: 'Finds an order',
      inputSchema: jsonSchema({ type: 'object', properties: { order: { type: 'integer' } }, required: ['order'] }),
      execute: async ({ order }) => ({ order, city: 'Lübeck' }),
    }),
  },
  stopWhen: isStepCount(5),
  telemetry: { functionId: 'support' },
});
await provider.shutdown();
`;

/** Sets up span export in a Python program, which must end with `provider.shutdown()`. */
export const pythonTracingSetup = `
import os
from opentelemetry import trace
from opentelemetry.exporter.otlp.proto.http.trace_exporter import OTLPSpanExporter
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import BatchSpanProcessor

provider = TracerProvider()
provider.add_span_processor(BatchSpanProcessor(OTLPSpanExporter()))
trace.set_tracer_provider(provider)
url = os.environ["MODEL_URL"] + "/v1"
`;

const pydanticAiProgram = `${pythonTracingSetup}
from pydantic_ai import Agent
from pydantic_ai.models.openai import OpenAIChatModel
from pydantic_ai.providers.openai import OpenAIProvider

Agent.instrument_all()
model = OpenAIChatModel("opal-4", provider=OpenAIProvider(base_url=url, api_key="none"))
agent = Agent(model, name="support", system_prompt="You find orders.")

@agent.tool_plain
def find_order(order: int) -> dict:
    """Finds an order"""
    return {"order": order, "city": "Lübeck"}

agent.run_sync("Where is order 4711?", conversation_id=os.environ["CONVERSATION"])
provider.shutdown()
`;

const langGraphProgram = `${pythonTracingSetup}
from langchain_core.messages import HumanMessage, SystemMessage
from langchain_core.tools import tool
from langchain_openai import ChatOpenAI
from langgraph.graph import START, MessagesState, StateGraph
from langgraph.prebuilt import ToolNode, tools_condition
from openinference.instrumentation import using_session
from openinference.instrumentation.langchain import LangChainInstrumentor

LangChainInstrumentor().instrument(tracer_provider=provider)

@tool
def find_order(order: int) -> dict:
    """Finds an order"""
    return {"order": order, "city": "Lübeck"}

model = ChatOpenAI(model="opal-4", base_url=url, api_key="none").bind_tools([find_order])
graph = StateGraph(MessagesState)
graph.add_node("support", lambda state: {"messages": [model.invoke(state["messages"])]})
graph.add_node("tools", ToolNode([find_order]))
graph.add_edge(START, "support")
graph.add_conditional_edges("support", tools_condition)
graph.add_edge("tools", "support")
with using_session(os.environ["CONVERSATION"]):
    graph.compile().invoke({"messages": [SystemMessage("You find orders."), HumanMessage("Where is order 4711?")]})
provider.shutdown()
`;

/** A Python virtual environment. Installations are cached by name, so the name must change whenever the packages do. */
export interface PythonPackages {
  readonly name: string;
  readonly packages: readonly string[];
  readonly olderPython?: string;
}

/** Most programs share these packages, which are large. */
const sharedPackages: PythonPackages = {
  name: 'python-agents-3',
  packages: [
    ...['pydantic-ai-slim[openai]==2.85.0', 'langgraph==1.3.7', 'langchain==1.7.2', 'langchain-openai==1.8.11'],
    ...['openinference-instrumentation-langchain==0.1.94', 'openinference-instrumentation-openai-agents==2.6.0'],
    ...['opentelemetry-instrumentation-langchain==0.64.2', 'opentelemetry-instrumentation-openai==0.64.2'],
    'openai-agents==0.30.0',
    // Other versions conflict with the instrumentation, which makes pip backtrack for minutes.
    ...['opentelemetry-sdk==1.46.2', 'opentelemetry-exporter-otlp-proto-http==1.46.2'],
  ],
};

export const createPythonInstaller =
  (program: string, { name, packages, olderPython } = sharedPackages): AgentApp['prepare'] =>
  async (skip) => {
    const cwd = await installPythonPackages(name, packages, skip, olderPython);
    return { command: [join(cwd, 'bin/python'), '-c', program], cwd };
  };

export const createAiSdkInstaller =
  (program: string): AgentApp['prepare'] =>
  async (skip) => {
    const sdkPackages = ['ai@7.1.27', '@ai-sdk/openai@4.0.145', '@ai-sdk/otel@1.0.211'];
    const exporterPackages = ['api@1.10.0', 'sdk-trace@3.2.0', 'exporter-trace-otlp-proto@0.303.0'];
    const packages = [...sdkPackages, ...exporterPackages.map((specifier) => `@opentelemetry/${specifier}`)];
    const args = ['install', '--prefix', '.', '--no-audit', '--no-fund', '--ignore-scripts', ...packages];
    const cwd = await install({ name: 'ai-sdk-7.1.27', command: 'npm', args }, skip);
    return { command: [process.execPath, '--input-type=module', '-e', program], cwd };
  };

export const agentApps: readonly AgentApp[] = [
  { sdk: 'AI SDK', prepare: createAiSdkInstaller(aiSdkProgram) },
  { sdk: 'pydantic-ai', prepare: createPythonInstaller(pydanticAiProgram) },
  { sdk: 'LangGraph with OpenInference', prepare: createPythonInstaller(langGraphProgram) },
];
