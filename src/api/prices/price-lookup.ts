/**
 * Finds a model's entry in a price file, given the provider and model names that SDKs report. If several entries match
 * and their prices differ, there is no result: a wrong price is worse than none.
 */

export interface PriceEntry<Price> {
  /** The name in the file, such as `azure/eu/gpt-4o`. */
  readonly key: string;
  readonly provider: string | null;
  readonly price: Price;
}

interface Candidate<Price> extends PriceEntry<Price> {
  /**
   * How much of the key the matched name omits: 0 for nothing, 1 for the provider prefix, and 2 for more than one path
   * segment.
   */
  readonly rank: number;
}

/** The aliases that OpenTelemetry, the SDKs and LiteLLM use for each provider. The first match applies. */
const providerAliases: readonly (readonly [RegExp, string])[] = [
  [/bedrock|^aws$/, 'bedrock'],
  [/vertex/, 'vertex'],
  [/^az(ure)?[._-]?ai([._-]?inference)?$/, 'azure_ai'],
  [/^az(ure)?(\b|_|openai)/, 'azure'],
  [/^(gcp|google|gemini)/, 'gemini'],
  [/watsonx/, 'watsonx'],
  [/^cohere/, 'cohere'],
];

function normalizeProvider(name: string): string {
  const lowercaseName = name.toLowerCase();
  const [base = ''] = lowercaseName.split('.');
  return (
    providerAliases.find(([pattern]) => pattern.test(lowercaseName))?.[1] ??
    base.replaceAll(/[^a-z\d]/g, '').replace(/(?<=.)ai$/, '')
  );
}

/** The OpenAI client is also used for other providers' endpoints. */
const genericProvider = normalizeProvider('openai');

/** Each step applies to the result of the previous one. */
const simplifications: readonly (readonly [RegExp, string])[] = [
  // Claude Code's context size, and Ollama's default tag.
  [/\[\w+\]$|:latest$/, ''],
  // The owner and the ID of a fine-tuned model.
  [/^(ft:[^:]+):.*/, '$1'],
  // `models/`, a provider, or the ARN of an inference profile.
  [/^.*\//, ''],
  // The release date. Vertex AI writes it after an `@`.
  [/@(\d{8})$/, '-$1'],
  [/-(\d{8}|\d{4}-\d\d-\d\d)$/, ''],
];

export class PriceIndex<Price> {
  readonly #byName = new Map<string, Candidate<Price>[]>();
  readonly #providers = new Set<string>();
  readonly #isSamePrice: (a: Price, b: Price) => boolean;

  constructor(entries: readonly PriceEntry<Price>[], isSamePrice: (a: Price, b: Price) => boolean) {
    this.#isSamePrice = isSamePrice;
    for (const { key, price, provider: listedProvider } of entries) {
      const segments = key.toLowerCase().split('/');
      const providerName = listedProvider ?? (segments.length > 1 ? (segments[0] as string) : null);
      const provider = providerName === null ? null : normalizeProvider(providerName);
      if (provider !== null) this.#providers.add(provider);
      for (const index of segments.keys()) {
        const name = segments.slice(index).join('/');
        this.#byName.set(name, [...(this.#byName.get(name) ?? []), { key, provider, price, rank: Math.min(index, 2) }]);
      }
    }
  }

  find(model: string, reportedProvider: string | null): Price | null {
    // `groq/llama` and `groq:llama` include the provider in the model name.
    const [, prefix = '', rest = ''] = /^([\w-]+)([/:].+)/.exec(model.toLowerCase()) ?? [];
    const [knownReportedProvider, prefixProvider] = [reportedProvider ?? '', prefix]
      .map(normalizeProvider)
      .map((name) => (this.#providers.has(name) ? name : null));
    const provider =
      (knownReportedProvider === genericProvider
        ? (prefixProvider ?? knownReportedProvider)
        : (knownReportedProvider ?? prefixProvider)) ?? null;
    const modelName = prefixProvider !== null && rest.startsWith(':') ? rest.slice(1) : model.trim().toLowerCase();
    const nameVariants = simplifications.reduce(
      (variants, [pattern, replacement]) => [...variants, (variants.at(-1) as string).replace(pattern, replacement)],
      [modelName],
    );
    const candidatesByVariant = nameVariants.map((name) => this.#byName.get(name) ?? []);
    const mayBeAnyProvider = provider === null || provider === genericProvider;
    const candidateGroups = [
      ...candidatesByVariant.map((candidates) =>
        candidates.filter(
          (candidate) => candidate.provider === null || (provider !== null && candidate.provider === provider),
        ),
      ),
      ...candidatesByVariant.map((candidates) => candidates.filter(({ rank }) => rank === 0 || mayBeAnyProvider)),
    ];
    return this.#selectPrice(candidateGroups.find((candidates) => candidates.length > 0) ?? []);
  }

  #selectPrice(candidates: readonly Candidate<Price>[]): Price | null {
    const rank = Math.min(...candidates.map((candidate) => candidate.rank));
    const [first, ...otherCandidates] = candidates.filter((candidate) => candidate.rank === rank);
    return first !== undefined && otherCandidates.every(({ price }) => this.#isSamePrice(price, first.price))
      ? first.price
      : null;
  }
}
