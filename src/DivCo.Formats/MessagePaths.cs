using System.Collections;
using DivCo.Api.V1;
using Google.Protobuf;
using Google.Protobuf.Reflection;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Formats;

/// <summary>Access to the fields of a protobuf message by dotted path, such as <c>model.width</c>. Lists have no path, and of maps only those of a trial.</summary>
public sealed class MessagePaths
{
    private readonly SortedDictionary<string, FieldDescriptor[]> _chains = new(StringComparer.Ordinal);

    public MessagePaths(MessageDescriptor root) => Collect(root, []);

    public IReadOnlyCollection<string> All => _chains.Keys;

    /// <summary>Returns true for a group of fields. A <see cref="Value"/> is a message too, but holds one value, such as a number or a pair.</summary>
    public static bool IsGroup(FieldDescriptor field) =>
        field.FieldType == FieldType.Message && field.MessageType != Value.Descriptor;

    /// <summary>Returns the field that describes the values of a map. Returns any other field unchanged.</summary>
    public static FieldDescriptor ValueOf(FieldDescriptor field) =>
        field.IsMap ? field.MessageType.FindFieldByName("value") : field;

    /// <summary>Returns the type of a group's message, or that of a map's values.</summary>
    public static MessageDescriptor TypeOf(FieldDescriptor field) => ValueOf(field).MessageType;

    public FieldDescriptor? Find(string path) => FindChain(path) is [.., var last] ? ValueOf(last) : null;

    public object? Get(IMessage root, string path)
    {
        if (Owner(root, path) is not { } owner)
        {
            return null;
        }

        if (FindMap(owner, path) is { } map)
        {
            var name = ParameterPath.NameIn(path)!;
            return map.Contains(name) ? map[name] : null;
        }

        var field = Find(path)!.Accessor;
        return field.HasValue(owner) ? field.GetValue(owner) : null;
    }

    public void Set(IMessage root, string path, object value)
    {
        var owner = Owner(root, path, creates: true)!;
        if (FindMap(owner, path) is { } map)
        {
            map[ParameterPath.NameIn(path)!] = value;
        }
        else
        {
            Find(path)!.Accessor.SetValue(owner, value);
        }
    }

    public void Clear(IMessage root, string path)
    {
        if (Owner(root, path) is not { } owner)
        {
            return;
        }

        if (FindMap(owner, path) is { } map)
        {
            map.Remove(ParameterPath.NameIn(path)!);
        }
        else
        {
            Find(path)!.Accessor.Clear(owner);
        }
    }

    /// <summary>Returns the map that holds the value of a path. Null if the path ends in an ordinary field.</summary>
    private IDictionary? FindMap(IMessage owner, string path) =>
        FindChain(path) is [.., { IsMap: true } map] ? (IDictionary)map.Accessor.GetValue(owner) : null;

    private FieldDescriptor[]? FindChain(string path) =>
        _chains.GetValueOrDefault(path) ?? _chains.GetValueOrDefault(ParameterPath.Declared(path));

    /// <summary>Returns the message that contains the last field of the path. Null if a message along the path is missing.</summary>
    /// <param name="creates">True to add the missing messages.</param>
    private IMessage? Owner(IMessage message, string path, bool creates = false)
    {
        foreach (var group in FindChain(path)![..^1])
        {
            var value = group.Accessor.GetValue(message);
            var child = (IMessage?)(group.IsMap ? ((IDictionary)value)[ParameterPath.NameIn(path)!] : value);
            if (child is null && !creates)
            {
                return null;
            }

            if (child is null)
            {
                child = TypeOf(group).Parser.ParseFrom(ByteString.Empty);
                if (value is IDictionary map)
                {
                    map[ParameterPath.NameIn(path)!] = child;
                }
                else
                {
                    group.Accessor.SetValue(message, child);
                }
            }

            message = child;
        }

        return message;
    }

    private void Collect(MessageDescriptor message, FieldDescriptor[] above)
    {
        var hasNames = above is [] && message == TrialSpec.Descriptor;
        foreach (var field in message.Fields.InDeclarationOrder().Where(field => !field.IsRepeated || hasNames))
        {
            FieldDescriptor[] chain = [.. above, field];
            if (IsGroup(ValueOf(field)))
            {
                Collect(TypeOf(field), chain);
            }
            else
            {
                _chains.Add(
                    string.Join(
                        '.',
                        chain.Select(part => part.IsMap ? $"{part.Name}.{ParameterPath.AnyName}" : part.Name)
                    ),
                    chain
                );
            }
        }
    }
}
