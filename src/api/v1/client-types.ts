/**
 * The responses of /api/v1 as its clients see them, derived from the route declarations. The web UI imports this file,
 * so it must contain only types.
 */
import type { z } from 'zod';
import type { SchemaName } from './route.ts';
import type { routes } from './routes.ts';
import type * as schemas from './schemas/index.ts';
import type { DurationHistogram } from '../../common/duration-histogram.ts';

/**
 * Unlike the `ResponseBody` that a handler returns, parsed JSON has neither typed arrays nor undefined values. Duration
 * histograms keep their shared type, because clients merge them.
 */
type Parsed<Type> = Type extends DurationHistogram
  ? DurationHistogram
  : Type extends object
    ? { readonly [Name in keyof Type]: Parsed<Exclude<Type[Name], undefined>> }
    : Type;

/** The JSON body of a route's response, or one message of its stream. */
export type ApiResponse<Operation extends keyof typeof routes, Format extends 'json' | 'lines' | 'events' = 'json'> =
  (typeof routes)[Operation]['response'] extends Record<Format, infer Name extends SchemaName>
    ? Parsed<z.output<(typeof schemas)[Name]>>
    : never;
