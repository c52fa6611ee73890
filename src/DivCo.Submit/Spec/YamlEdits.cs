namespace DivCo.Submit.Spec;

/// <summary>Functions that read and change a <see cref="YamlTree"/> by paths of keys. They return copies.</summary>
internal static class YamlEdits
{
    /// <summary>Returns true for <c>null</c>, <c>~</c> and a missing value.</summary>
    public static bool IsNull(this YamlTree tree) =>
        tree is YamlTree.Scalar { IsUnquoted: true, Text: "" or "~" or "null" or "Null" or "NULL" };

    /// <summary>Returns the value at a path. Null if there is none.</summary>
    public static YamlTree? At(this YamlTree? tree, params IEnumerable<string> path) =>
        path.Aggregate(tree, (above, key) => (above as YamlTree.Mapping)?.Find(key));

    /// <summary>Returns the entries of a mapping. Empty for anything else.</summary>
    public static IEnumerable<(string Key, YamlTree Value)> ListEntries(this YamlTree? tree) =>
        (tree as YamlTree.Mapping)?.Entries.Select(entry => (entry.Key.Text, entry.Value)) ?? [];

    /// <summary>Returns all values that aren't mappings, each with its path, such as <c>model.width</c>.</summary>
    public static IEnumerable<(string Path, YamlTree Value)> ListValues(this YamlTree? tree) =>
        tree.ListEntries()
            .SelectMany(entry =>
                entry.Value is YamlTree.Mapping
                    ? entry.Value.ListValues().Select(below => ($"{entry.Key}.{below.Path}", below.Value))
                    : [entry]
            );

    /// <summary>Returns mappings that have only this value, at this path.</summary>
    public static YamlTree NestIn(this YamlTree value, params IEnumerable<string> path) =>
        path.Reverse()
            .Aggregate(value, (below, key) =>
                new YamlTree.Mapping(value.Place, [(new YamlTree.Scalar(value.Place, key, IsUnquoted: false), below)])
            );

    /// <summary>Merges two mappings key by key. Any other value of <paramref name="changes"/> replaces the old one.</summary>
    public static YamlTree Merge(this YamlTree? tree, YamlTree changes)
    {
        if (tree is not YamlTree.Mapping old || changes is not YamlTree.Mapping changed)
        {
            return changes;
        }

        var entries = old.Entries.ToList();
        var positions = entries.Index().ToDictionary(entry => entry.Item.Key.Text, entry => entry.Index);
        foreach (var (key, value) in changed.Entries)
        {
            if (!positions.TryGetValue(key.Text, out var index))
            {
                entries.Add((key, value));
                continue;
            }

            // Errors about a group point to the place that has its other fields.
            var isGroup = value is YamlTree.Mapping && entries[index].Value is YamlTree.Mapping;
            entries[index] = (isGroup ? entries[index].Key : key, entries[index].Value.Merge(value));
        }

        return old with
        {
            Entries = entries,
        };
    }

    /// <summary>Adds the values that a mapping lacks, or that a command line has removed. All others stay, even if they are mistakes.</summary>
    public static YamlTree Fill(this YamlTree? tree, YamlTree values) =>
        tree switch
        {
            null => values,
            { Place.Kind: not PlaceKind.File } when tree.IsNull() => values,
            YamlTree.Mapping mapping when values is YamlTree.Mapping others => mapping with
            {
                Entries =
                [
                    .. from entry in mapping.Entries
                    let added = others.Find(entry.Key.Text)
                    select (entry.Key, added is null ? entry.Value : entry.Value.Fill(added)),
                    .. others.Entries.Where(entry => mapping.Find(entry.Key.Text) is null),
                ],
            },
            _ => tree,
        };

    /// <summary>Removes the value at a path, if there is one.</summary>
    public static YamlTree Without(this YamlTree tree, params string[] path)
    {
        if (tree is not YamlTree.Mapping mapping)
        {
            return tree;
        }

        var entries =
            path.Length == 1
                ? mapping.Entries.Where(entry => entry.Key.Text != path[0])
                : mapping.Entries.Select(entry => (entry.Key, RemoveBelow(entry.Key.Text, entry.Value)));
        return mapping with { Entries = [.. entries] };

        YamlTree RemoveBelow(string key, YamlTree value) => key == path[0] ? value.Without(path[1..]) : value;
    }

    /// <summary>Removes the entries of all mappings whose value meets a condition.</summary>
    public static YamlTree WithoutAll(this YamlTree tree, Predicate<YamlTree> isRemoved) =>
        tree switch
        {
            YamlTree.Mapping mapping => mapping with
            {
                Entries =
                [
                    .. from entry in mapping.Entries
                    where !isRemoved(entry.Value)
                    select (entry.Key, entry.Value.WithoutAll(isRemoved)),
                ],
            },
            YamlTree.Sequence list => list with { Items = [.. list.Items.Select(item => item.WithoutAll(isRemoved))] },
            _ => tree,
        };

    /// <summary>Gives all keys and values the same place.</summary>
    public static YamlTree MoveTo(this YamlTree tree, Place place) =>
        tree switch
        {
            YamlTree.Mapping mapping => new YamlTree.Mapping(
                place,
                [.. mapping.Entries.Select(entry => (entry.Key with { Place = place }, entry.Value.MoveTo(place)))]
            ),
            YamlTree.Sequence list => list with
            {
                Place = place,
                Items = [.. list.Items.Select(item => item.MoveTo(place))],
            },
            _ => tree with { Place = place },
        };

    /// <summary>Formats a scalar, or a list of them, as a user would type it.</summary>
    public static string Format(this YamlTree value) =>
        value is YamlTree.Sequence list
            ? $"[{string.Join(", ", list.Items.Select(Format))}]"
            : (value as YamlTree.Scalar)?.Text ?? value.Description;
}
