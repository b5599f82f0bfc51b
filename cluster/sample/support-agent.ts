/**
 * An AI agent that serves the customers of the sample shop. Its tools call the shop, so one trace has the question, the tool, and the
 * failed payment behind it. Its spans have the names of OpenTelemetry's GenAI conventions.
 */
import type { Call, Sample } from './sample-traces.ts';
import type { SeededRandom } from './seeded-random.ts';
import { kinds } from './span-fields.ts';

const service = 'support';
const model = 'opal-4';
const instructions =
  'You help the customers of a shop.\nFind their order first. Order nothing that they did not ask for.';
const products = ['espresso machine', 'milk jug', 'grinder', 'scale'];
/** The card is declined in one conversation of so many, and first of all in the first one. */
const declinedEvery = 3;

interface Message {
  readonly role: 'system' | 'user' | 'assistant' | 'tool';
  readonly parts: readonly object[];
}

/** A tool that the agent uses. */
interface Use {
  readonly tool: string;
  readonly args: object;
  readonly result: object;
  /** What the shop does. */
  readonly behind: Call;
}

export class SupportAgent {
  readonly #shop: Pick<Sample, 'checkout' | 'product'>;
  readonly #random: SeededRandom;
  #conversations = 0;
  /** The turns of this conversation that are left. */
  #turns: (() => Call)[] = [];

  constructor(shop: Pick<Sample, 'checkout' | 'product'>, random: SeededRandom) {
    this.#shop = shop;
    this.#random = random;
  }

  /** The trace of the next turn. */
  turn(): Call {
    if (this.#turns.length === 0) this.#turns = this.#conversation();
    return (this.#turns.shift() as () => Call)();
  }

  #conversation(): (() => Call)[] {
    const isDeclined = this.#conversations % declinedEvery === 0;
    this.#conversations += 1;
    const order = 4_000 + this.#random.below(5_000);
    const item = this.#random.pick(products);
    const talk = new Talk(`c-${order}`, this.#random);
    const find = { tool: 'find_order', args: { order }, result: { order, item }, behind: this.#shop.product() };
    const place = (card: string, fails: boolean): Use => ({
      tool: 'place_order',
      args: { item, card },
      result: { order: order + 1, state: 'paid' },
      behind: this.#shop.checkout(fails),
    });
    const done = `Done: the ${item} is on its way. Your order has the number ${order + 1}.`;
    const first = (): Call =>
      talk.turn(
        `Please send me the same as in my order ${order}, and take the same card.`,
        [find, place('the same', isDeclined)],
        isDeclined ? `I found the ${item}, but the bank declined your card. Do you have another one?` : done,
      );
    const second = (): Call =>
      isDeclined
        ? talk.turn('Yes, take my new card.', [place('new', false)], done)
        : talk.turn('Thanks!', [], 'You are welcome.');
    return [first, second];
  }
}

/** One conversation. Each call of the model repeats all that was said. */
class Talk {
  readonly #id: string;
  readonly #random: SeededRandom;
  readonly #said: Message[] = [{ role: 'system', parts: [{ type: 'text', content: instructions }] }];
  /** Tokens of the call before. */
  #cached = 0;

  constructor(id: string, random: SeededRandom) {
    this.#id = id;
    this.#random = random;
  }

  turn(question: string, uses: readonly Use[], answer: string): Call {
    this.#said.push({ role: 'user', parts: [{ type: 'text', content: question }] });
    const calls = uses.flatMap((use) => this.#use(use));
    return {
      service,
      name: `invoke_agent ${service}`,
      kind: kinds.internal,
      ownMs: 2,
      attributes: { ...this.#about('invoke_agent'), 'gen_ai.agent.name': service },
      calls: [...calls, this.#ask({ type: 'text', content: answer })],
    };
  }

  #use({ tool, args, result, behind }: Use): Call[] {
    const id = `call_${this.#random.bytes(4).toString('hex')}`;
    const asked = this.#ask({ type: 'tool_call', id, name: tool, arguments: args });
    const { failure } = behind;
    this.#said.push({ role: 'tool', parts: [{ type: 'tool_call_response', id, response: failure ?? result }] });
    const used: Call = {
      service,
      name: `execute_tool ${tool}`,
      kind: kinds.internal,
      ownMs: 1,
      calls: [behind],
      attributes: {
        ...this.#about('execute_tool'),
        'gen_ai.tool.name': tool,
        'gen_ai.tool.call.id': id,
        'gen_ai.tool.call.arguments': JSON.stringify(args),
        ...(failure === undefined ? { 'gen_ai.tool.call.result': JSON.stringify(result) } : {}),
      },
      ...(failure === undefined ? {} : { failure }),
    };
    return [asked, used];
  }

  #ask(answer: object): Call {
    const message: Message = { role: 'assistant', parts: [answer] };
    const [read, written] = [tokensIn(this.#said), tokensIn([message])];
    const call: Call = {
      service,
      name: `chat ${model}`,
      kind: kinds.client,
      ownMs: this.#random.logNormal(700, 0.3),
      attributes: {
        ...this.#about('chat'),
        'gen_ai.request.model': model,
        'gen_ai.response.model': model,
        'server.address': 'models.example',
        'gen_ai.input.messages': JSON.stringify(this.#said),
        'gen_ai.output.messages': JSON.stringify([message]),
        'gen_ai.usage.input_tokens': read,
        'gen_ai.usage.output_tokens': written,
        'gen_ai.usage.cache_read.input_tokens': this.#cached,
      },
    };
    this.#cached = read;
    this.#said.push(message);
    return call;
  }

  #about(operation: string): Readonly<Record<string, string>> {
    return { 'gen_ai.operation.name': operation, 'gen_ai.conversation.id': this.#id };
  }
}

const tokensIn = (messages: readonly Message[]): number => Math.ceil(JSON.stringify(messages).length / 4);
