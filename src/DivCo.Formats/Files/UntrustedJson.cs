using System.Collections;
using System.Text.Json;
using System.Text.Json.Serialization;
using System.Text.Json.Serialization.Metadata;
using Google.Protobuf;

namespace DivCo.Formats;

/// <summary>
/// Parser for the JSON of files, which may be damaged or come from a stranger. It reports every fault as an <see cref="InvalidDataException"/>, and
/// its results have null only where their types allow it.
/// </summary>
public static class UntrustedJson
{
    /// <summary>A resolver for <see cref="JsonSerializerOptions"/> that refuses null and missing members unless they are nullable, and null in collections.</summary>
    public static IJsonTypeInfoResolver WithoutNulls { get; } =
        new DefaultJsonTypeInfoResolver { Modifiers = { RefuseNulls } };

    /// <summary>Options that also refuse unknown and duplicate members. Only for a spec of data, whose unknown members would change what its bytes mean.</summary>
    public static JsonSerializerOptions Strict { get; } =
        new(JsonSerializerOptions.Strict) { TypeInfoResolver = WithoutNulls };

    /// <summary>Like <see cref="Strict"/>, but ignores unknown members. Other builds read and write the stored files too.</summary>
    public static JsonSerializerOptions Stored { get; } =
        new(Strict) { UnmappedMemberHandling = JsonUnmappedMemberHandling.Skip };

    /// <param name="options">Options whose resolver is <see cref="WithoutNulls"/>.</param>
    /// <exception cref="InvalidDataException">The text isn't JSON of this type. The message doesn't name the file.</exception>
    public static T Parse<T>(ReadOnlySpan<byte> json, JsonSerializerOptions options)
    {
        if (options.TypeInfoResolver != WithoutNulls)
        {
            throw new ArgumentException($"the resolver must be {nameof(WithoutNulls)}", nameof(options));
        }

        try
        {
            return JsonSerializer.Deserialize<T>(json, options) ?? throw new JsonException("found only null");
        }
        catch (Exception e) when (IsFault(e))
        {
            throw new InvalidDataException(Describe(e), e);
        }
    }

    /// <summary>Runs another parser, such as protobuf's, and converts its errors.</summary>
    /// <exception cref="InvalidDataException">The parser has refused the text. The message doesn't name the file.</exception>
    public static T Parse<T>(Func<T> parse)
    {
        try
        {
            return parse();
        }
        catch (Exception e) when (IsFault(e))
        {
            throw new InvalidDataException(Describe(e), e);
        }
    }

    /// <summary>Besides their own exceptions, the parsers throw general ones for duplicate keys, broken escapes and numbers out of range.</summary>
    private static bool IsFault(Exception e) =>
        e
            is JsonException
                or InvalidJsonException
                or InvalidProtocolBufferException
                or InvalidOperationException
                or ArgumentException
                or FormatException
                or OverflowException;

    private static string Describe(Exception e)
    {
        var lacksPlace =
            e is JsonException { Path: not null } && !e.Message.Contains("Path: ", StringComparison.Ordinal);
        return lacksPlace ? $"{e.Message} (at {((JsonException)e).Path})" : e.Message;
    }

    private static void RefuseNulls(JsonTypeInfo type)
    {
        if (type.Kind == JsonTypeInfoKind.Object)
        {
            // The type's own check comes second, so that it can rely on this one.
            var ownCheck = type.OnDeserialized;
            type.OnDeserialized = value =>
            {
                CheckMembers(type, value);
                ownCheck?.Invoke(value);
            };
        }
        else if (type.ElementType is { IsValueType: false })
        {
            type.OnDeserialized = CheckElements;
        }
    }

    private static void CheckMembers(JsonTypeInfo type, object value)
    {
        foreach (var member in type.Properties)
        {
            var isRead = member.Set is not null || member.AssociatedParameter is not null;
            var needsValue = !member.IsGetNullable && !member.PropertyType.IsValueType;
            if (isRead && needsValue && member.Get is { } get && get(value) is null)
            {
                throw new JsonException($"'{member.Name}' is missing or null");
            }
        }
    }

    private static void CheckElements(object collection)
    {
        if (collection is IDictionary map)
        {
            if (map.Keys.Cast<object>().FirstOrDefault(key => map[key] is null) is { } name)
            {
                throw new JsonException($"{Violation.Shorten($"{name}")} is null");
            }
        }
        else if (((IEnumerable)collection).Cast<object?>().Any(element => element is null))
        {
            throw new JsonException("an element is null");
        }
    }
}
