using System.Text;
using System.Text.Json.Nodes;

namespace DivCo.Tests;

/// <summary>A malformed version of a file.</summary>
/// <param name="Change">What was changed, for the message of a failed test.</param>
internal sealed record FileMutation(string Change, byte[] Bytes);

/// <summary>
/// Malformed versions of a valid file. They are the same in every run, unless DIVCO_MUTATION_SEED is set. DIVCO_MUTATION_FACTOR multiplies their number.
/// </summary>
internal static class FileMutations
{
    private const string Placeholder = "\"@mutation@\"";

    /// <summary>Texts that replace a value of JSON.</summary>
    private static readonly string[] _values =
    [
        "null",
        "true",
        "0",
        "-1",
        "7",
        "0.5",
        "2147483647",
        "9223372036854775807",
        "1e300",
        "1e999",
        "\"\"",
        "\"x\"",
        "\"NaN\"",
        "\"../../x\"",
        "\"/x\"",
        "\"a\\u0000b\"",
        "\"\\ud800\"",
        "\"0001-01-01T00:00:00Z\"",
        "\"9999-12-31T23:59:59Z\"",
        "\"10675199.02:48:05\"",
        "[]",
        "[null]",
        "[[]]",
        "[1, 2, 3]",
        "{}",
        "{\"a\": null}",
        "{\"a\": 1, \"a\": null}",
        new string('[', 5000) + new string(']', 5000),
        string.Concat(Enumerable.Repeat("{\"a\":", 5000)) + "null" + new string('}', 5000),
    ];

    private static int Seed => ReadVariable("DIVCO_MUTATION_SEED");

    private static int Factor => ReadVariable("DIVCO_MUTATION_FACTOR");

    /// <summary>Cuts a file, and overwrites or inserts bytes. Every other change is near an end, where formats have their counts and offsets.</summary>
    public static IEnumerable<FileMutation> OfBytes(byte[] valid, int count)
    {
        yield return new("empty", []);
        yield return new("blank", "\n \n"u8.ToArray());
        var random = new Random(Seed);
        byte[][] pieces =
        [
            [0],
            [0x80],
            [0xff, 0xff, 0xff, 0xff],
            [0xff, 0xff, 0xff, 0x7f],
            [(byte)'"'],
            [(byte)'\n'],
            [(byte)','],
            [(byte)'9'],
        ];
        for (var i = 0; i < count * Factor; i++)
        {
            var distance = random.Next(i % 2 == 0 ? valid.Length : Math.Min(valid.Length, 128));
            var at = random.Next(2) == 0 ? distance : valid.Length - 1 - distance;
            var piece = pieces[random.Next(pieces.Length)];
            var after = Math.Min(valid.Length, at + piece.Length);
            yield return random.Next(5) switch
            {
                0 => new($"cut at {at}", valid[..at]),
                1 => new($"{Convert.ToHexString(piece)} inserted at {at}", [.. valid[..at], .. piece, .. valid[at..]]),
                _ => new($"{Convert.ToHexString(piece)} at {at}", [.. valid[..at], .. piece, .. valid[after..]]),
            };
        }
    }

    /// <summary>Removes a value of JSON, or replaces it by one of another type or size. The kinds of values take turns.</summary>
    public static IEnumerable<FileMutation> OfJson(byte[] valid, int count)
    {
        var random = new Random(Seed);

        // Choose a kind of place first. Otherwise, the elements of long lists would get nearly all changes.
        var kinds = List(JsonNode.Parse(valid)!)
            .Index()
            .GroupBy(
                one => string.Concat(one.Item.GetPath().Where(letter => !char.IsAsciiDigit(letter))),
                one => one.Index
            )
            .Select(places => places.ToArray())
            .ToArray();
        random.Shuffle(kinds);
        for (var i = 0; i < count * Factor; i++)
        {
            var root = JsonNode.Parse(valid)!;
            var places = kinds[i % kinds.Length];
            var node = List(root)[places[random.Next(places.Length)]];
            var path = node.GetPath();
            var value = ChooseValue(random);
            if (node == root)
            {
                yield return new($"all is {Shorten(value)}", Encoding.UTF8.GetBytes(value ?? ""));
                continue;
            }

            Replace(node, value is null ? null : JsonNode.Parse(Placeholder));
            var text = root.ToJsonString().Replace(Placeholder, value, StringComparison.Ordinal);
            yield return new($"{path} is {Shorten(value)}", Encoding.UTF8.GetBytes(text));
        }
    }

    /// <summary>Returns changes of the values and, a few, of the bytes.</summary>
    public static IEnumerable<FileMutation> OfJsonFile(byte[] valid, int count) =>
        OfJson(valid, count).Concat(OfBytes(valid, count / 10));

    /// <summary>Lets a reader read each version, and fails with one example for each way in which it has misbehaved.</summary>
    /// <param name="read">Returns its error for the user, or null if it accepts the file. It must not throw.</param>
    /// <param name="name">A part of the file's path, which each error must have.</param>
    public static async Task AssertHandled(
        IEnumerable<FileMutation> mutations,
        string name,
        Func<byte[], Task<string?>> read
    )
    {
        Dictionary<string, string> faults = [];
        var refused = 0;
        foreach (var (change, bytes) in mutations)
        {
            try
            {
                var error = await read(bytes);
                refused += error is null ? 0 : 1;
                if (error?.Contains(name, StringComparison.Ordinal) == false)
                {
                    faults.TryAdd(
                        error[..Math.Min(error.Length, 25)],
                        $"{change}: the error doesn't name {name}: {error}"
                    );
                }
            }
#pragma warning disable CA1031 // The test fails below.
            catch (Exception e)
#pragma warning restore CA1031
            {
                var frames = $"{e.StackTrace}"
                    .Split('\n')
                    .Where(line => line.Contains("DivCo.", StringComparison.Ordinal))
                    .Take(2);
                var place = string.Concat(frames);
                faults.TryAdd(place, $"{change}: {e.GetType().Name}: {e.Message}{place}");
            }
        }

        Assert.True(faults.Count == 0, string.Join('\n', faults.Values));
        Assert.True(refused > 0, "no version was refused, so the test doesn't reach the reader");
    }

    /// <summary>Returns a replacement, or null to remove the value. Nulls and missing values are the most likely to slip through.</summary>
    private static string? ChooseValue(Random random) =>
        random.Next(6) switch
        {
            0 => null,
            1 => "null",
            _ => _values[random.Next(_values.Length)],
        };

    private static void Replace(JsonNode node, JsonNode? other)
    {
        if (other is not null)
        {
            node.ReplaceWith(other);
        }
        else if (node.Parent is JsonArray list)
        {
            list.Remove(node);
        }
        else
        {
            node.Parent!.AsObject().Remove(node.GetPropertyName());
        }
    }

    private static List<JsonNode> List(JsonNode root)
    {
        List<JsonNode> nodes = [root];
        for (var i = 0; i < nodes.Count; i++)
        {
            IEnumerable<JsonNode?> children = nodes[i] switch
            {
                JsonArray list => list,
                JsonObject members => members.Select(member => member.Value),
                _ => [],
            };
            nodes.AddRange(children.OfType<JsonNode>());
        }

        return nodes;
    }

    private static string Shorten(string? value) => value is null ? "missing" : value[..Math.Min(value.Length, 30)];

    private static int ReadVariable(string name) =>
        int.TryParse(Environment.GetEnvironmentVariable(name), out var number) ? number : 1;
}
