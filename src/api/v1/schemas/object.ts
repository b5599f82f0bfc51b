/** Building blocks for response schemas, and the compile-time check of a schema against another module's type. */
import { z } from 'zod';

type DescribedFields = Readonly<Record<string, readonly [schema: z.ZodType, description: string]>>;

/** Builds an object schema that rejects undeclared fields. Every field must have a description. */
export function object<const Fields extends DescribedFields>(fields: Fields) {
  const shape = Object.entries(fields).map(([name, [schema, description]]) => [name, schema.describe(description)]);
  return z.strictObject(Object.fromEntries(shape) as { -readonly [Name in keyof Fields]: Fields[Name][0] });
}

export const string = z.string();
export const number = z.number();
export const integer = z.int();
export const boolean = z.boolean();
export const strings = z.array(string);
export const numbers = z.array(number);
/** Nanosecond times exceed the range in which JSON numbers are exact, so they are decimal strings. */
export const nanoseconds = string.regex(/^-?\d+$/);
export const hexId = string.regex(/^[\da-f]+$/);
/** A flag that is omitted instead of false. */
export const marker = z.literal(true).optional();

/** The values that serialize to a schema's type. They are read-only, and their numbers may be in typed arrays. */
export type Json<Type> = Type extends readonly (infer Element)[]
  ? [Element] extends [number]
    ? ArrayLike<number>
    : readonly Json<Element>[]
  : Type extends object
    ? { readonly [Name in keyof Type]: Json<Type[Name]> }
    : Type;

/** The dotted paths of all nested fields. */
type FieldPaths<Type> = Type extends string | number | boolean | null | undefined
  ? never
  : Type extends ArrayLike<infer Element>
    ? FieldPaths<Element>
    : { [Name in keyof Type & string]-?: Name | `${Name}.${FieldPaths<Type[Name]>}` }[keyof Type & string];

type SymmetricDifference<A, B> = Exclude<A, B> | Exclude<B, A>;

/** `unknown` if the schema's output fits `Type`. Otherwise, a type that shows the mismatch in the compiler error. */
type SchemaCheck<Type, Output> = [SymmetricDifference<FieldPaths<Type>, FieldPaths<Output>>] extends [never]
  ? [Type] extends [Json<Output>]
    ? unknown
    : { readonly rejectsValuesOf: Type }
  : { readonly differsInFields: SymmetricDifference<FieldPaths<Type>, FieldPaths<Output>> };

/** `schemaFor<Type>()(schema)` compiles only if both have the same nested fields, and the schema accepts any `Type`. */
export const schemaFor =
  <Type>() =>
  <Schema extends z.ZodType>(schema: Schema & SchemaCheck<Type, z.output<Schema>>): Schema =>
    schema;
