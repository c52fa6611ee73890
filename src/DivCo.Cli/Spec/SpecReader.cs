using System.Collections;
using DivCo.Protocol;
using DivCo.Protocol.V1;
using DivCo.Training.Rules;
using Google.Protobuf;
using Google.Protobuf.Reflection;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Cli.Spec;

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

    /// <param name="hidden">Fields that aren't allowed here, because they are set elsewhere in the file.</param>
    public void Read(IMessage message, YamlTree tree, string path, params string[] hidden)
    {
        if (tree is not YamlTree.Mapping mapping)
        {
            var known = message.Descriptor.Fields.InDeclarationOrder().Select(field => field.Name).Except(hidden);
            var example =
                path == "metric" && tree is YamlTree.Scalar { Text: var metric }
                    ? $"; write metric: {{name: {MetricNames.FindByOtherName(metric) ?? Violation.Shorten(metric)}}}"
                    : "";
            AddError(
                tree.Place,
                path,
                $"expected a mapping, found {tree.Description}; known keys: {SweepFields.ListKeys([.. known], path)}{example}"
            );
            return;
        }

        foreach (var (key, value) in mapping.Entries)
        {
            var fields = message
                .Descriptor.Fields.InDeclarationOrder()
                .Where(field => !hidden.Contains(field.Name))
                .ToList();
            var field = fields.Find(candidate => candidate.Name == key.Text);
            if (field is null)
            {
                AddUnknownKey(key, path, [.. fields.Select(candidate => candidate.Name)]);
                continue;
            }

            var below = path.Length == 0 ? field.Name : $"{path}.{field.Name}";
            Places[below] = value is YamlTree.Scalar ? value.Place : key.Place;
            if (value is YamlTree.Scalar { IsUnquoted: true, Text: "" or "~" or "null" })
            {
                AddError(key.Place, below, "has no value; add a value, or remove the key to use the default");
                continue;
            }

            Read(message, field, value, below);
        }
    }

    public void AddUnknownKey(YamlTree.Scalar key, string path, IReadOnlyList<string> known)
    {
        var name = Violation.Shorten(key.Text);
        var nearest = NearestKey.Find(key.Text, known);
        var meant = SweepFields.FindByOtherName(key.Text);
        AddError(
            key.Place,
            path.Length == 0 ? name : $"{path}.{name}",
            "unknown key; "
                + (
                    meant is not null && nearest is null ? $"did you mean {meant.Path}? {meant.Help}"
                    : nearest is not null ? $"did you mean {nearest}?"
                    : $"known keys: {SweepFields.ListKeys(known, path)}"
                )
        );
    }

    public void AddError(Place place, string field, string description)
    {
        findings.Add(new(place, field, description));
        UnreadableFields.Add(field);
    }

    private void Read(IMessage message, FieldDescriptor field, YamlTree value, string path)
    {
        if (field.IsMap)
        {
            ReadMap((IDictionary)field.Accessor.GetValue(message), MessagePaths.TypeOf(field), value, path);
        }
        else if (field.IsRepeated && MessagePaths.IsGroup(field))
        {
            ReadMessages((IList)field.Accessor.GetValue(message), field.MessageType, value, path);
        }
        else if (field.IsRepeated)
        {
            ReadValues((IList)field.Accessor.GetValue(message), value, path);
        }
        else if (MessagePaths.IsGroup(field))
        {
            var child = field.MessageType.Parser.ParseFrom(ByteString.Empty);
            Read(child, value, path);
            field.Accessor.SetValue(message, child);
        }
        else if (YamlValue.Convert(field, value, out var needs) is { } typed)
        {
            field.Accessor.SetValue(message, typed);
        }
        else
        {
            AddError(value.Place, path, $"{value.Description} is not {needs}");
        }
    }

    private void ReadMap(IDictionary map, MessageDescriptor type, YamlTree tree, string path)
    {
        if (tree is not YamlTree.Mapping mapping)
        {
            var entries =
                type == ParameterSpec.Descriptor
                    ? "trial fields with the values to search, such as tau: {values: [0.1, 1]}"
                    : "names with their files, such as ssim: {file: ssim.pt2}";
            AddError(tree.Place, path, $"expected a mapping, found {tree.Description}; write {entries}");
            return;
        }

        foreach (var (key, value) in mapping.Entries)
        {
            var below = $"{path}.{Violation.Shorten(key.Text)}";
            Places[below] = key.Place;
            var entry = type.Parser.ParseFrom(ByteString.Empty);
            if (!IsWellFormed(key.Text))
            {
                AddError(key.Place, below, "is not a valid name");
                continue;
            }

            Read(entry, value, below);
            map[key.Text] = entry;
        }
    }

    private void ReadMessages(IList messages, MessageDescriptor type, YamlTree tree, string path)
    {
        if (tree is not YamlTree.Sequence sequence)
        {
            AddError(tree.Place, path, $"expected a list, found {tree.Description}; write [{{...}}, {{...}}]");
            return;
        }

        for (var i = 0; i < sequence.Items.Count; i++)
        {
            var child = type.Parser.ParseFrom(ByteString.Empty);
            Places[$"{path}[{i}]"] = sequence.Items[i].Place;
            Read(child, sequence.Items[i], $"{path}[{i}]");
            messages.Add(child);
        }
    }

    private void ReadValues(IList values, YamlTree tree, string path)
    {
        if (tree is not YamlTree.Sequence sequence)
        {
            AddError(tree.Place, path, $"expected a list, found {tree.Description}; write [...]");
            return;
        }

        for (var i = 0; i < sequence.Items.Count; i++)
        {
            var item = sequence.Items[i];
            Places[$"{path}[{i}]"] = item.Place;
            if (YamlValue.ConvertSearched(item, out var reason) is not { } value)
            {
                AddError(item.Place, $"{path}[{i}]", reason);
                value = Value.ForNull(); // a placeholder, so that the other values keep their indices
            }

            values.Add(value);
        }
    }

    /// <summary>Returns false for text with surrogates, because protobuf rejects unpaired surrogates.</summary>
    private static bool IsWellFormed(string text) => !text.Any(char.IsSurrogate);
}
