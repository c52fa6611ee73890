using System.Globalization;
using DivCo.Protocol.V1;
using Google.Protobuf;
using Google.Protobuf.Reflection;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Protocol;

/// <summary>Access to the fields of a trial by their path below <c>trial</c>, such as <c>tau</c> or <c>model.width</c>.</summary>
public static class ParameterPath
{
    /// <summary>2^53. Drawn values are doubles, which represent every integer up to this one exactly.</summary>
    public const double MaxExactInteger = 9007199254740992;

    private static readonly MessagePaths _paths = new(TrialSpec.Descriptor);

    /// <summary>All paths that lead to a single value, in ordinal order.</summary>
    public static IReadOnlyCollection<string> All => _paths.All;

    /// <summary>Returns the field at the end of a path. Null if there is none, or if the path leads to a group of fields.</summary>
    public static FieldDescriptor? Find(string path) => _paths.Find(path);

    /// <summary>Returns the value at a path. Null if the trial doesn't set it.</summary>
    public static object? Get(TrialSpec trial, string path) => _paths.Get(trial, path);

    /// <summary>Returns a copy of the trial with these values.</summary>
    /// <exception cref="ArgumentException">A path leads to no field, or a value has the wrong type.</exception>
    public static TrialSpec With(TrialSpec trial, IEnumerable<KeyValuePair<string, Value>> parameters)
    {
        var copy = trial.Clone();
        foreach (var (path, value) in parameters)
        {
            var field = Find(path)
                ?? throw new ArgumentException($"{path}: a trial has no such field", nameof(parameters));
            var typed = Convert(field, value)
                ?? throw new ArgumentException($"{path}: {value} is not {TypeName(field)}", nameof(parameters));
            Set(copy, path, typed);
        }

        return copy;
    }

    /// <summary>Converts a value to the type of a field. Null if the value isn't exactly of that type.</summary>
    public static object? Convert(FieldDescriptor field, Value value) =>
        (field.FieldType, value.KindCase) switch
        {
            (FieldType.String, Value.KindOneofCase.StringValue) => value.StringValue,
            (FieldType.Bool, Value.KindOneofCase.BoolValue) => value.BoolValue,
            (FieldType.Double, Value.KindOneofCase.NumberValue) when double.IsFinite(value.NumberValue) =>
                value.NumberValue,
            (FieldType.Int32, Value.KindOneofCase.NumberValue)
                when IsWhole(value.NumberValue, int.MinValue, int.MaxValue) => (int)value.NumberValue,
            (FieldType.UInt64, Value.KindOneofCase.NumberValue) when IsWhole(value.NumberValue, 0, MaxExactInteger) =>
                (ulong)value.NumberValue,
            (FieldType.Message, _) => value,
            _ => null,
        };

    /// <summary>Parses a value that a user wrote: true or false, a number, or otherwise a text.</summary>
    public static Value ParseValue(string text)
    {
        if (text is "true" or "false")
        {
            return Value.ForBool(text == "true");
        }

        var isNumber = double.TryParse(text, NumberStyles.Float, CultureInfo.InvariantCulture, out var number);
        return isNumber ? Value.ForNumber(number) : Value.ForString(text);
    }

    /// <summary>Returns the type of a field in words, such as "a whole number".</summary>
    public static string TypeName(FieldDescriptor field) =>
        field.FieldType switch
        {
            FieldType.String => "a text",
            FieldType.Bool => "true or false",
            FieldType.Double => "a number",
            FieldType.UInt64 => "a whole number of at least 0 (at most 2^53 if the search draws it)",
            _ => "a whole number",
        };

    /// <summary>Sets the value at a path. Null removes the value.</summary>
    public static void Set(TrialSpec trial, string path, object? value)
    {
        if (value is null)
        {
            _paths.Clear(trial, path);
        }
        else
        {
            _paths.Set(trial, path, value);
        }
    }

    private static bool IsWhole(double number, double min, double max) =>
        number >= min && number <= max && Math.Floor(number) == number;
}

/// <summary>Access to the fields of a protobuf message by dotted path, such as <c>model.width</c>. Lists and maps have no path.</summary>
public sealed class MessagePaths
{
    private readonly SortedDictionary<string, FieldDescriptor[]> _chains = new(StringComparer.Ordinal);

    public MessagePaths(MessageDescriptor root) => Collect(root, []);

    public IReadOnlyCollection<string> All => _chains.Keys;

    /// <summary>Returns true for a group of fields. A <see cref="Value"/> is a message too, but holds one value, such as a number or a pair.</summary>
    public static bool IsGroup(FieldDescriptor field) =>
        field.FieldType == FieldType.Message && field.MessageType != Value.Descriptor;

    public FieldDescriptor? Find(string path) => _chains.TryGetValue(path, out var chain) ? chain[^1] : null;

    public object? Get(IMessage root, string path) =>
        Owner(root, path) is { } owner && _chains[path][^1] is var field && field.Accessor.HasValue(owner)
            ? field.Accessor.GetValue(owner)
            : null;

    public void Set(IMessage root, string path, object value)
    {
        var message = root;
        var chain = _chains[path];
        foreach (var group in chain[..^1])
        {
            if (group.Accessor.GetValue(message) is not IMessage child)
            {
                child = group.MessageType.Parser.ParseFrom(ByteString.Empty);
                group.Accessor.SetValue(message, child);
            }

            message = child;
        }

        chain[^1].Accessor.SetValue(message, value);
    }

    public void Clear(IMessage root, string path)
    {
        if (Owner(root, path) is { } owner)
        {
            _chains[path][^1].Accessor.Clear(owner);
        }
    }

    /// <summary>Returns the message that contains the last field of the path. Null if a message along the path is missing.</summary>
    private IMessage? Owner(IMessage root, string path)
    {
        IMessage? message = root;
        foreach (var group in _chains[path][..^1])
        {
            message = message is null ? null : (IMessage?)group.Accessor.GetValue(message);
        }

        return message;
    }

    private void Collect(MessageDescriptor message, FieldDescriptor[] above)
    {
        foreach (var field in message.Fields.InDeclarationOrder().Where(field => !field.IsRepeated))
        {
            FieldDescriptor[] chain = [.. above, field];
            if (IsGroup(field))
            {
                Collect(field.MessageType, chain);
            }
            else
            {
                _chains.Add(string.Join('.', chain.Select(part => part.Name)), chain);
            }
        }
    }
}
