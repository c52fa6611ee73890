using System.Collections;
using DivCo.Api.V1;
using DivCo.Formats;
using DivCo.Sweeps.Settings;
using Google.Protobuf;
using Google.Protobuf.Reflection;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Submit.Spec;

/// <summary>
/// Reader that fills protobuf messages from YAML. It takes the allowed keys from the message descriptors, so sweep files always match the
/// protocol.
/// </summary>
internal sealed class SpecReader(List<Finding> findings)
{
    /// <summary>
    /// Line and column of each field. The keys are paths such as <c>trial.tau</c>. The place of a group or a list is the place of its key.
    /// </summary>
    public Dictionary<string, Place> Places { get; } = [];

    /// <summary>Fields that could not be read. Such a field already has an error, so its value isn't checked against the rules.</summary>
    public List<string> UnreadableFields { get; } = [];

    /// <summary>The errors about keys that name no field.</summary>
    public List<Finding> UnknownKeys { get; } = [];

    /// <summary>Expands short forms and marks the arguments of steps. All settings pass through here, whether from a file, an option or Python.</summary>
    /// <param name="settings">They have the layout of a sweep file.</param>
    public static YamlTree Normalize(YamlTree settings)
    {
        // A list is short for {values: [...]}.
        if (settings.At("spec", "parameters") is YamlTree.Mapping parameters)
        {
            var lists =
                from entry in parameters.Entries
                where entry.Value is YamlTree.Sequence
                select (entry.Key, entry.Value.NestIn("values"));
            settings = settings.Merge((parameters with { Entries = [.. lists] }).NestIn("spec", "parameters"));
        }

        return settings.MarkArguments();
    }

    public void Read(IMessage message, YamlTree tree, string path)
    {
        var known = ListKeys(message);
        var offered = known.FindAll(key => $"{path}.{key}" != SpecNotes.Group);
        if (tree is not YamlTree.Mapping mapping)
        {
            AddError(
                tree.Place,
                path,
                $"expected a mapping, found {tree.Description}; known keys: {SweepFields.ListKeys(offered, path)}"
            );
            return;
        }

        foreach (var (key, value) in mapping.Entries)
        {
            if (!known.Contains(key.Text))
            {
                AddUnknownKey(key, path, offered);
                continue;
            }

            var below = path.Length == 0 ? key.Text : $"{path}.{key.Text}";
            Places[below] = value is YamlTree.Scalar ? value.Place : key.Place;
            if (value.IsNull())
            {
                AddError(key.Place, below, "has no value; add a value, or remove the key to use the default");
            }
            else if (message is SweepSpec spec && key.Text == SweepGoal.Field)
            {
                SweepGoal.Set(spec, ReadGoal(value));
            }
            else
            {
                Read(message, message.Descriptor.FindFieldByName(key.Text), value, below);
            }
        }
    }

    public void AddUnknownKey(YamlTree.Scalar key, string path, IReadOnlyList<string> known)
    {
        var name = Violation.Shorten(key.Text);

        // Advice takes time, and no answer would show this one.
        var advice = UnknownKeys.Count < SweepLimits.MaxErrors ? Advise(key.Text, path, known) : "remove it";
        AddError(key.Place, path.Length == 0 ? name : $"{path}.{name}", $"unknown key; {advice}");
        UnknownKeys.Add(findings[^1]);
    }

    public void AddError(Place place, string field, string description)
    {
        findings.Add(new(place, field, description));
        UnreadableFields.Add(field);
    }

    private static string Advise(string key, string path, IReadOnlyList<string> known) =>
        (NearestKey.Find(key, known), SweepFields.FindByOtherName(key)) switch
        {
            _ when SweepFields.FindAdvice($"{path}.{key}") is { } other => other,
            ({ } nearest, _) => $"did you mean {nearest}?",
            (_, { } meant) =>
                $"did you mean {SweepFields.CorrectOtherName($"{path}.{key}") ?? meant.Path}? {meant.Help}",
            _ => $"known keys: {SweepFields.ListKeys(known, path)}",
        };

    private static List<string> ListKeys(IMessage message)
    {
        var fields = message.Descriptor.Fields.InDeclarationOrder().Select(field => field.Name);
        return message is SweepSpec ? [.. fields.Except(SweepFileReader.MetadataKeys)] : [.. fields];
    }

    /// <summary>Reads a name, a mapping of names to directions, or a list of those.</summary>
    private List<Metric> ReadGoal(YamlTree tree)
    {
        switch (tree)
        {
            case YamlTree.Scalar name when IsWord(name):
                return [new() { Name = name.Text }];
            case YamlTree.Sequence { Items.Count: > 0 } list:
                return [.. list.Items.SelectMany(ReadGoal)];
            case YamlTree.Mapping { Entries: { Count: > 0 } entries }
                when entries.All(entry => IsWord(entry.Key) && IsWord(entry.Value)):
                return
                [
                    .. entries.Select(entry => new Metric { Name = entry.Key.Text, Direction = entry.Value.Format() }),
                ];
            default:
                AddError(
                    tree.Place,
                    SweepGoal.Field,
                    $"lacks a metric or its direction; write {SweepFields.GoalForms}"
                );
                return [];
        }

        static bool IsWord(YamlTree value) =>
            value is YamlTree.Scalar word && !word.IsNull() && IsWellFormed(word.Text);
    }

    private void Read(IMessage message, FieldDescriptor field, YamlTree value, string path)
    {
        if (field.IsMap)
        {
            ReadMap((IDictionary)field.Accessor.GetValue(message), field, value, path);
        }
        else if (field.IsRepeated)
        {
            ReadList((IList)field.Accessor.GetValue(message), value, path);
        }
        else if (ReadSingle(field, value, path) is { } single)
        {
            field.Accessor.SetValue(message, single);
        }
    }

    /// <summary>Reads a group or a value. Returns null after an error.</summary>
    private object? ReadSingle(FieldDescriptor field, YamlTree value, string path)
    {
        if (MessagePaths.IsGroup(field))
        {
            return ReadGroup(field.MessageType, value, path);
        }

        if (value is YamlTree.Argument)
        {
            return ReadValue(value, path);
        }

        var typed = YamlValue.Convert(field, value, out var needs);
        if (typed is null)
        {
            AddError(value.Place, path, $"{value.Description} is not {needs}");
        }

        return typed;
    }

    private void ReadMap(IDictionary map, FieldDescriptor field, YamlTree tree, string path)
    {
        if (tree is not YamlTree.Mapping mapping)
        {
            var entries = field.Name switch
            {
                "parameters" => "trial fields with the values to search, such as tau: [0.1, 1]",
                "metrics" =>
                    "names with their modules, such as edges: metrics.py:Edges; the metrics that rank trials belong in goal",
                "optimizers" => "networks with their settings, such as G: {lr: 0.001}",
                "losses" =>
                    "your loss terms with their settings, such as d_penalty: {weight: 10}; their class belongs in model.losses",
                "arguments" => "names with their values, such as width: 64",
                _ => "names with their numbers, such as adv: 0.1",
            };
            AddError(tree.Place, path, $"expected a mapping, found {tree.Description}; write {entries}");
            return;
        }

        foreach (var (key, value) in mapping.Entries)
        {
            var below = $"{path}.{Violation.Shorten(key.Text)}";
            Places[below] = key.Place;
            if (!IsWellFormed(key.Text))
            {
                AddError(key.Place, below, "is not a valid name");
                continue;
            }

            if (ReadSingle(MessagePaths.ValueOf(field), value, below) is { } single)
            {
                map[key.Text] = single;
            }
        }
    }

    private void ReadList(IList list, YamlTree tree, string path)
    {
        if (tree is not YamlTree.Sequence sequence)
        {
            AddError(tree.Place, path, $"expected a list, found {tree.Description}; write [...]");
            return;
        }

        foreach (var (index, item) in sequence.Items.Index())
        {
            var below = $"{path}[{index}]";
            Places[below] = item.Place;
            list.Add(ReadValue(item, below));
        }
    }

    private IMessage ReadGroup(MessageDescriptor type, YamlTree tree, string path)
    {
        var group = type.Parser.ParseFrom(ByteString.Empty);
        Read(group, tree, path);
        return group;
    }

    private Value ReadValue(YamlTree tree, string path)
    {
        if (tree is YamlTree.Argument argument)
        {
            return YamlArguments.Read(argument.Content, path, AddError);
        }

        if (YamlValue.ConvertSearched(tree, out var reason) is { } value)
        {
            return value;
        }

        AddError(tree.Place, path, reason);
        return Value.ForNull(); // a placeholder, so that the other values keep their indices
    }

    /// <summary>Returns false for text with surrogates, because protobuf rejects unpaired surrogates.</summary>
    private static bool IsWellFormed(string text) => !text.Any(char.IsSurrogate);
}
