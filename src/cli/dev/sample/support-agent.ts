/**
 * Simulates an AI agent that serves the customers of the sample shop. Its tools call the shop, so a single trace
 * contains the customer's question, the tool call, and the failed payment beneath it. Its spans follow the
 * OpenTelemetry GenAI conventions.
 */
import type { SampleCall, SampleShop } from './sample-traces.ts';
import type { SeededRandom } from './seeded-random.ts';
import { spanKindCodes } from './span-fields.ts';

const service = 'support';
const model = 'opal-4';
/** A `--prices` file for the fictional model. */
export const samplePrices = {
  [model]: { input_cost_per_token: 3e-6, cache_read_input_token_cost: 3e-7, output_cost_per_token: 1.5e-5 },
};
const instructions =
  'You are the support assistant of an online shop.\nLook up the order first, and never order anything that the customer did not ask for.';
const products = ['espresso machine', 'milk jug', 'grinder', 'scale'];
/** The card is declined in every Nth conversation, starting with the first. */
const conversationsPerDecline = 3;

interface Message {
  readonly role: 'system' | 'user' | 'assistant' | 'tool';
  readonly parts: readonly object[];
}

interface ToolUse {
  readonly tool: string;
  readonly args: object;
  readonly result: object;
  /** The call to the shop that the tool makes. */
  readonly shopCall: SampleCall;
}

export class SupportAgent {
  readonly #shop: Pick<SampleShop, 'createCheckoutTrace' | 'createProductTrace'>;
  readonly #random: SeededRandom;
  #conversationCount = 0;
  #orderNumber: number;
  #remainingTurns: (() => SampleCall)[] = [];

  constructor(shop: Pick<SampleShop, 'createCheckoutTrace' | 'createProductTrace'>, random: SeededRandom) {
    this.#shop = shop;
    this.#random = random;
    this.#orderNumber = 100_000 + random.below(800_000);
  }

  /** Returns the trace of the next turn. */
  nextTurn(): SampleCall {
    if (this.#remainingTurns.length === 0) this.#remainingTurns = this.#planConversation();
    return (this.#remainingTurns.shift() as () => SampleCall)();
  }

  #planConversation(): (() => SampleCall)[] {
    const isDeclined = this.#conversationCount % conversationsPerDecline === 0;
    this.#conversationCount += 1;
    // Order numbers only increase, because they also identify the conversations.
    this.#orderNumber += 2 + this.#random.below(40);
    const orderNumber = this.#orderNumber;
    const item = this.#random.pick(products);
    const conversation = new Conversation(`c-${orderNumber}`, this.#random);
    const findOrder = {
      tool: 'find_order',
      args: { order: orderNumber },
      result: { order: orderNumber, item },
      shopCall: this.#shop.createProductTrace(),
    };
    const placeOrder = (card: string, shouldFail: boolean): ToolUse => ({
      tool: 'place_order',
      args: { item, card },
      result: { order: orderNumber + 1, state: 'paid' },
      shopCall: this.#shop.createCheckoutTrace(shouldFail),
    });
    const confirmation = `Done! Your **${item}** is on its way.\n\n- Order number: \`${orderNumber + 1}\`\n- Delivery: 2 to 3 business days`;
    const createFirstTurn = (): SampleCall =>
      conversation.addTurn(
        `Please send me the same item as in order ${orderNumber}, and charge the same card.`,
        [findOrder, placeOrder('the same', isDeclined)],
        isDeclined ? `I found the ${item}, but the bank declined your card. Do you have another one?` : confirmation,
      );
    const createSecondTurn = (): SampleCall =>
      isDeclined
        ? conversation.addTurn('Yes, please use my new card.', [placeOrder('new', false)], confirmation)
        : conversation.addTurn('Thanks!', [], 'You are welcome.');
    return [createFirstTurn, createSecondTurn];
  }
}

/** One conversation. Each model call resends the whole history. */
class Conversation {
  readonly #id: string;
  readonly #random: SeededRandom;
  readonly #history: Message[] = [{ role: 'system', parts: [{ type: 'text', content: instructions }] }];
  /** The input tokens of the previous model call. */
  #cachedTokens = 0;

  constructor(id: string, random: SeededRandom) {
    this.#id = id;
    this.#random = random;
  }

  addTurn(question: string, toolUses: readonly ToolUse[], reply: string): SampleCall {
    this.#history.push({ role: 'user', parts: [{ type: 'text', content: question }] });
    const calls = toolUses.flatMap((use) => this.#callTool(use));
    return {
      service,
      name: `invoke_agent ${service}`,
      kind: spanKindCodes.internal,
      selfMs: 2,
      attributes: { ...this.#getCommonAttributes('invoke_agent'), 'gen_ai.agent.name': service },
      calls: [...calls, this.#callModel({ type: 'text', content: reply })],
    };
  }

  #callTool({ tool, args, result, shopCall }: ToolUse): SampleCall[] {
    const id = `call_${this.#random.bytes(4).toString('hex')}`;
    const modelCall = this.#callModel({ type: 'tool_call', id, name: tool, arguments: args });
    const { failure } = shopCall;
    this.#history.push({ role: 'tool', parts: [{ type: 'tool_call_response', id, response: failure ?? result }] });
    const toolCall: SampleCall = {
      service,
      name: `execute_tool ${tool}`,
      kind: spanKindCodes.internal,
      selfMs: 1,
      calls: [shopCall],
      attributes: {
        ...this.#getCommonAttributes('execute_tool'),
        'gen_ai.tool.name': tool,
        'gen_ai.tool.call.id': id,
        'gen_ai.tool.call.arguments': JSON.stringify(args),
        ...(failure === undefined ? { 'gen_ai.tool.call.result': JSON.stringify(result) } : {}),
      },
      ...(failure === undefined ? {} : { failure }),
    };
    return [modelCall, toolCall];
  }

  #callModel(reply: object): SampleCall {
    const message: Message = { role: 'assistant', parts: [reply] };
    const inputTokens = estimateTokens(this.#history);
    const outputTokens = estimateTokens([message]);
    const call: SampleCall = {
      service,
      name: `chat ${model}`,
      kind: spanKindCodes.client,
      selfMs: this.#random.logNormal(700, 0.3),
      attributes: {
        ...this.#getCommonAttributes('chat'),
        'gen_ai.request.model': model,
        'gen_ai.response.model': model,
        'server.address': 'models.example',
        'gen_ai.input.messages': JSON.stringify(this.#history),
        'gen_ai.output.messages': JSON.stringify([message]),
        'gen_ai.usage.input_tokens': inputTokens,
        'gen_ai.usage.output_tokens': outputTokens,
        'gen_ai.usage.cache_read.input_tokens': this.#cachedTokens,
      },
    };
    this.#cachedTokens = inputTokens;
    this.#history.push(message);
    return call;
  }

  #getCommonAttributes(operation: string): Readonly<Record<string, string>> {
    return { 'gen_ai.operation.name': operation, 'gen_ai.conversation.id': this.#id };
  }
}

const estimateTokens = (messages: readonly Message[]): number => Math.ceil(JSON.stringify(messages).length / 4);
