using DivCo.Formats;
using YamlDotNet.Core;
using YamlDotNet.Core.Events;

namespace DivCo.Submit.Spec;

/// <summary>
/// Parser for a single YAML document of limited size, whose only custom tag is that of a tuple. Each use of an anchor counts toward the limit like a copy of its
/// value, so a small file can't become a large tree.
/// </summary>
internal sealed class YamlReader(Parser parser, List<Finding> findings)
{
    public const int MaxBytes = SweepLimits.MaxSpecBytes;
    public const int MaxDepth = 32;

    /// <summary>A value takes at least two bytes, so only anchors can exceed this.</summary>
    public const int MaxNodes = MaxBytes / 2;

    private const string FloatTag = "tag:yaml.org,2002:float";

    private readonly Dictionary<string, YamlTree> _anchored = [];
    private int _nodes;

    /// <summary>Parses a text. If the text isn't YAML or exceeds a limit, adds a finding and returns null.</summary>
    public static YamlTree? Read(string text, List<Finding> findings)
    {
        try
        {
            return new YamlReader(new Parser(new StringReader(text)), findings).ReadDocument();
        }
        catch (YamlException broken)
        {
            findings.Add(
                YamlIndentation.FindMistake(text, PlaceOf(broken.Start))
                    ?? new(PlaceOf(broken.Start), "", $"not valid YAML: {Violation.Shorten(broken.Message)}")
            );
            findings.AddRange(FindHiddenCharacters(text, PlaceOf(broken.Start)));
            return null;
        }
        catch (RefusedException refused)
        {
            findings.Add(new(refused.Place, "", refused.Message));
            return null;
        }
    }

    /// <summary>Finds the characters that may have stopped the parser, whose messages don't quote the text.</summary>
    private static IEnumerable<Finding> FindHiddenCharacters(string text, Place stopped) =>
        from line in text.Split('\n').Index().Skip(stopped.Line - 3).Take(4)
        let code = line.Item.Split('#')[0].TrimEnd('\r')
        let column = HiddenCharacters.Find(code)
        where column is not null
        select new Finding(
            new(line.Index + 1, column.Value + 1),
            "",
            $"YAML doesn't read {HiddenCharacters.Reveal($"{code[column.Value]}")} as what it looks like; type this line again"
        );

    private YamlTree ReadDocument()
    {
        Next(); // stream start
        if (Next() is StreamEnd end)
        {
            throw new RefusedException(
                PlaceOf(end.Start),
                "the file is empty; a sweep file starts with apiVersion: divco/v1 and kind: Sweep"
            );
        }

        var tree = ReadNode(Next(), depth: 0);
        Next(); // document end
        return Next() is StreamEnd
            ? tree
            : throw new RefusedException(
                PlaceOf(parser.Current!.Start),
                "a file can hold only one sweep; remove the other documents"
            );
    }

    private YamlTree ReadNode(ParsingEvent start, int depth)
    {
        var place = PlaceOf(start.Start);
        CountNode(place, depth);
        if (start is AnchorAlias alias)
        {
            return Copy(alias.Value.Value, place, depth);
        }

        var tree = ReadValue(start, place, depth);
        if (start is NodeEvent { Anchor: { IsEmpty: false } anchor })
        {
            _anchored[anchor.Value] = tree;
        }

        return tree;
    }

    /// <summary>Returns a copy of an anchor's value. The copy's place is where the file uses the anchor.</summary>
    private YamlTree Copy(string anchor, Place place, int depth)
    {
        if (!_anchored.TryGetValue(anchor, out var tree))
        {
            throw new RefusedException(place, $"there is no anchor &{Violation.Shorten(anchor)} before this place");
        }

        Count(tree, place, depth);
        return tree with { Place = place };
    }

    private void Count(YamlTree tree, Place place, int depth)
    {
        CountNode(place, depth);
        var inner = tree switch
        {
            YamlTree.Sequence sequence => sequence.Items,
            YamlTree.Mapping mapping => mapping.Entries.SelectMany(entry => new[] { entry.Key, entry.Value }),
            _ => [],
        };
        foreach (var one in inner)
        {
            Count(one, place, depth + 1);
        }
    }

    private void CountNode(Place place, int depth)
    {
        if (depth > MaxDepth || ++_nodes > MaxNodes)
        {
            throw new RefusedException(
                place,
                $"too large: at most {MaxDepth} levels and {MaxNodes} values are allowed"
            );
        }
    }

    private YamlTree ReadValue(ParsingEvent start, Place place, int depth)
    {
        switch (start)
        {
            case Scalar scalar when scalar.Tag == FloatTag && long.TryParse(scalar.Value, out _):
                return new YamlTree.Scalar(place, $"{scalar.Value}.0", IsUnquoted: true);
            case Scalar scalar:
                return new YamlTree.Scalar(place, scalar.Value, IsPlain(scalar, place));
            case SequenceStart { Tag: var tag } when tag.IsEmpty || tag == ArgumentValue.TupleTag:
                var items = new List<YamlTree>();
                for (var next = Next(); next is not SequenceEnd; next = Next())
                {
                    items.Add(ReadNode(next, depth + 1));
                }

                return new YamlTree.Sequence(place, items, IsTuple: !tag.IsEmpty);
            case NodeEvent { Tag.IsEmpty: false }:
                throw new RefusedException(
                    place,
                    $"tags are not supported here, except {ArgumentValue.TupleTag} for a list; remove the tag"
                );
            default:
                return ReadMapping(place, depth);
        }
    }

    /// <summary>
    /// Returns whether the text can be read as a number, a boolean or null. Allows tags such as <c>!!float 1e-5</c>, which users need for other YAML
    /// readers: some of them read a plain 1e-5 as a string.
    /// </summary>
    private static bool IsPlain(Scalar scalar, Place place) =>
        scalar.Tag.IsEmpty
            ? scalar.Style == ScalarStyle.Plain
            : scalar.Tag.Value switch
            {
                "tag:yaml.org,2002:str" => false,
                FloatTag or "tag:yaml.org,2002:int" or "tag:yaml.org,2002:bool" => true,
                var other => throw new RefusedException(
                    place,
                    $"tags are not supported except !!float, !!int, !!bool and !!str; write the plain value instead of '{Violation.Shorten(other)}'"
                ),
            };

    private YamlTree.Mapping ReadMapping(Place place, int depth)
    {
        var entries = new List<(YamlTree.Scalar Key, YamlTree Value)>();
        var keys = new Dictionary<string, Place>();
        var merged = new List<YamlTree.Mapping>();
        for (var next = Next(); next is not MappingEnd; next = Next())
        {
            var key = ReadNode(next, depth + 1);
            var value = ReadNode(Next(), depth + 1);
            if (key is YamlTree.Scalar { IsUnquoted: true, Text: "<<" } && GetMergedMappings(value) is { } others)
            {
                merged.AddRange(others);
            }
            else if (key is not YamlTree.Scalar named)
            {
                findings.Add(new(key.Place, "", $"{key.Description} cannot be a key"));
            }
            else if (!keys.TryAdd(named.Text, named.Place))
            {
                findings.Add(
                    new(
                        key.Place,
                        "",
                        $"duplicate key {key.Description}, first in line {keys[named.Text].Line}; remove one"
                    )
                );
            }
            else
            {
                entries.Add((named, value));
            }
        }

        // If a key is in the mapping itself and in a merged mapping, the mapping's own value wins.
        entries.AddRange(
            merged.SelectMany(other => other.Entries).Where(entry => keys.TryAdd(entry.Key.Text, entry.Key.Place))
        );
        return new YamlTree.Mapping(place, entries);
    }

    /// <summary>
    /// Returns the mappings that a merge key (<c>&lt;&lt;: *base</c>) adds. Null if the key's value isn't a mapping or a list of mappings.
    /// </summary>
    private static IEnumerable<YamlTree.Mapping>? GetMergedMappings(YamlTree value) =>
        value switch
        {
            YamlTree.Mapping mapping => [mapping],
            YamlTree.Sequence sequence when sequence.Items.All(item => item is YamlTree.Mapping) =>
                sequence.Items.Cast<YamlTree.Mapping>(),
            _ => null,
        };

    private ParsingEvent Next()
    {
        bool moved;
        try
        {
            moved = parser.MoveNext();
        }
        catch (Exception broken) when (broken is not YamlException)
        {
            // For some malformed texts, the parser throws exceptions other than YamlException.
            throw new RefusedException(PlaceOf(parser.Current?.End ?? Mark.Empty), "not valid YAML after this place");
        }

        return moved ? parser.Current! : throw new RefusedException(new Place(1, 1), "the file ends unexpectedly");
    }

    private static Place PlaceOf(Mark mark) => new((int)Math.Max(1, mark.Line), (int)Math.Max(1, mark.Column));

    private sealed class RefusedException(Place place, string message) : Exception(message)
    {
        public Place Place { get; } = place;
    }
}
