/**
 * A mock OpenAI-compatible model for marked-apps.ts, with a marker word in every tool argument, response and error. It
 * is also the HTTP proxy of the apps, and rejects and records their requests to other hosts.
 */
import { once } from 'node:events';
import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { json } from 'node:stream/consumers';
import { failureWord, markers } from './marked-apps.ts';
import { modelName } from './mock-model.ts';

interface ChatRequest {
  readonly messages: readonly { readonly role: string }[];
  readonly stream?: boolean;
}

const usage = { prompt_tokens: 120, completion_tokens: 20, total_tokens: 140 };
const embeddings = {
  ...{ object: 'list', model: 'opal-embed', usage: { prompt_tokens: 5, total_tokens: 5 } },
  data: [{ object: 'embedding', index: 0, embedding: [0.25, 0.5] }],
};

export class CanaryModel {
  /** Requests that were not for the model, such as `CONNECT api.example:443`. */
  readonly rejectedRequests: string[] = [];
  readonly #server: Server;
  #callCount = 0;

  private constructor() {
    this.#server = createServer((request, response) => void this.#handle(request, response));
    this.#server.on('connect', ({ url = '' }, socket) => {
      this.rejectedRequests.push(`CONNECT ${url}`);
      socket.end('HTTP/1.1 403 Forbidden\r\n\r\n');
    });
  }

  static async start(): Promise<CanaryModel> {
    const model = new CanaryModel();
    await once(model.#server.listen(0, '127.0.0.1'), 'listening');
    return model;
  }

  get url(): string {
    return `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}`;
  }

  stop(): void {
    this.#server.close();
    this.#server.closeAllConnections();
  }

  async #handle(request: IncomingMessage, response: ServerResponse): Promise<void> {
    if (request.url === '/v1/chat/completions') this.#handleChat((await json(request)) as ChatRequest, response);
    else if (request.url === '/v1/embeddings') sendJson(response, 200, embeddings);
    else {
      this.rejectedRequests.push(`${request.method} ${request.url}`);
      response.writeHead(403).end();
    }
  }

  #handleChat({ messages, stream = false }: ChatRequest, response: ServerResponse): void {
    const isFailing = JSON.stringify(messages).includes(failureWord);
    const hasResult = messages.some(({ role }) => role === 'tool');
    if (isFailing && hasResult) {
      sendJson(response, 400, {
        error: { type: 'invalid_request_error', message: `cannot read ${markers.modelError}` },
      });
      return;
    }
    this.#callCount += 1;
    const order = isFailing ? `${failureWord} ${markers.argument}` : markers.argument;
    const call = { name: 'find_order', arguments: JSON.stringify({ order }) };
    const message = hasResult
      ? { role: 'assistant', content: `It is in ${markers.response}.` }
      : {
          role: 'assistant',
          tool_calls: [{ index: 0, id: `call_${this.#callCount}`, type: 'function', function: call }],
        };
    const commonFields = { id: `chat-${this.#callCount}`, created: 1_798_000_000, model: modelName };
    const choice = { index: 0, finish_reason: hasResult ? 'stop' : 'tool_calls' };
    if (!stream) {
      sendJson(response, 200, { ...commonFields, object: 'chat.completion', choices: [{ ...choice, message }], usage });
      return;
    }
    response.writeHead(200, { 'content-type': 'text/event-stream' });
    for (const chunk of [{ choices: [{ ...choice, delta: message }] }, { choices: [], usage }])
      response.write(`data: ${JSON.stringify({ ...commonFields, object: 'chat.completion.chunk', ...chunk })}\n\n`);
    response.end('data: [DONE]\n\n');
  }
}

function sendJson(response: ServerResponse, status: number, body: object): void {
  response.writeHead(status, { 'content-type': 'application/json' }).end(JSON.stringify(body));
}
