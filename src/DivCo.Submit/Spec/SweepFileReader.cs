using System.Text;
using DivCo.Api.V1;
using DivCo.Client;
using DivCo.Formats;
using DivCo.Sweeps.Settings;
using Grpc.Core;

namespace DivCo.Submit.Spec;

/// <summary>Reader for sweep files: an envelope (apiVersion, kind, metadata.name) around the fields of <see cref="SweepSpec"/>.</summary>
internal static class SweepFileReader
{
    public const string ApiVersion = "divco/v1";
    public const string Kind = "Sweep";

    public static IReadOnlyList<string> EnvelopeKeys { get; } = ["apiVersion", "kind", "metadata", "spec"];

    /// <summary>The fields of the spec that a file has below <c>metadata</c>.</summary>
    public static IReadOnlyList<string> MetadataKeys { get; } = ["name", "tags", "note"];

    /// <summary>Reads a file without checking its fields. Null if it isn't YAML.</summary>
    /// <param name="errors">Gets the errors in the file's text.</param>
    /// <exception cref="ClientException">The file doesn't exist or can't be read.</exception>
    public static YamlTree? ReadTree(string path, List<Finding> errors)
    {
        if (path.EndsWith(".py", StringComparison.Ordinal))
        {
            return Unreadable(
                $"is Python, not a sweep file; if it calls divco.run, start it with python, or name its class in a sweep file: module: {path}:CLASS"
            );
        }

        try
        {
            using var stream = new FileStream(path, FileMode.Open, FileAccess.Read);
            var bytes = new byte[YamlReader.MaxBytes + 1];
            var length = stream.ReadAtLeast(bytes, bytes.Length, throwOnEndOfStream: false);

            return length > YamlReader.MaxBytes
                ? Unreadable($"is larger than {YamlReader.MaxBytes} bytes")
                : ParseTree(Decode(bytes.AsSpan(0, length)), errors);
        }
        catch (DecoderFallbackException)
        {
            return Unreadable("is not UTF-8; save it with that encoding");
        }
        catch (Exception error) when (error is FileNotFoundException or DirectoryNotFoundException)
        {
            throw new ClientException(
                StatusCode.NotFound,
                $"there is no file '{Violation.Shorten(path)}'{SuggestSimilarFile(path)}"
            );
        }
        catch (Exception error) when (error is IOException or UnauthorizedAccessException)
        {
            throw new ClientException(
                StatusCode.NotFound,
                $"'{Violation.Shorten(path)}' cannot be read: {(Directory.Exists(path) ? $"it is a folder; to write a sweep file for its images, run: divco init {ShellText.Quote(path)}" : error.Message)}"
            );
        }

        YamlTree? Unreadable(string reason)
        {
            errors.Add(new(new Place(1, 1), "", reason));
            return null;
        }
    }

    /// <summary>Like <see cref="ReadTree"/>, for the text of a file.</summary>
    public static YamlTree? ParseTree(string text, List<Finding> errors) =>
        YamlReader.Read(text, errors) is { } tree ? SpecReader.Normalize(tree) : null;

    /// <summary>Returns the content of a sweep file with values of <see cref="OpenFields"/> in its trial.</summary>
    public static YamlTree Fill(YamlTree tree, IReadOnlyDictionary<string, object> values)
    {
        string[] keys = ["spec", "trial"];
        var trial = ParseTree(SweepDocument.Write(OpenFields.With(new(), values)), errors: []).At(keys);
        return trial is null ? tree : tree.Fill(trial.NestIn(keys).MoveTo(Place.Argument));
    }

    /// <summary>Checks the content of a sweep file.</summary>
    /// <param name="found">The errors that are already known.</param>
    /// <param name="packedSteps">The values that replace those that name code.</param>
    /// <param name="isStored">True if divco has written the file, so that it may have <see cref="SpecNotes"/>.</param>
    public static CheckedSpec Check(
        string path,
        YamlTree tree,
        IEnumerable<Finding> found,
        IReadOnlyDictionary<string, string> packedSteps,
        bool isStored
    )
    {
        var errors = found.ToList();
        var spec = new SweepSpec();
        var reader = new SpecReader(errors);
        ReadEnvelope(tree, spec, reader);
        var ambiguous = DatasetPaths.Resolve(spec, FindFolder);
        spec = LocateWeights(spec, FindFolder, reader);
        spec = UploadFields.ReplaceValues(spec, value => packedSteps.GetValueOrDefault(value, value));
        var resolved = ResolvedSpec.Of(spec);

        // If the answer is full already, the rules would only cost time.
        IEnumerable<Violation> violations =
            errors.Count > SweepLimits.MaxErrors
                ? []
                : [.. SweepSpecRules.Check(resolved), .. SpecNotes.Refuse(spec, IsOfUser)];
        errors.AddRange(
            violations
                .Concat(isStored ? [] : SizeRules.Check(spec))
                .Where(violation => !reader.UnreadableFields.Any(broken => Overlaps(broken, violation.Field)))
                .Select(violation => Locate(violation, reader.Places))
        );
        var warnings =
            errors.Count > 0
                ? []
                : SweepSpecRules.Warnings(resolved).Concat(ambiguous).Select(warning => Locate(warning, reader.Places));
        return new(resolved, InOrder(errors), [.. warnings], reader.Places);

        bool IsOfUser(string field) => !isStored || reader.Places.GetValueOrDefault(field).Kind != PlaceKind.File;

        string FindFolder(string field) =>
            reader.Places.GetValueOrDefault(field).Kind == PlaceKind.File
                ? Path.GetDirectoryName(Path.GetFullPath(path))!
                : Environment.CurrentDirectory;
    }

    /// <summary>Returns an error for each key of a sweep file's content that names no field.</summary>
    public static List<Finding> FindUnknownKeys(YamlTree tree)
    {
        var reader = new SpecReader([]);
        ReadEnvelope(tree, new SweepSpec(), reader);
        return reader.UnknownKeys;
    }

    /// <summary>Decodes UTF-8, and the encodings that some Windows programs write. As in YAML, the first bytes tell them apart.</summary>
    private static string Decode(ReadOnlySpan<byte> bytes)
    {
        Encoding encoding = bytes switch
        {
            [0xFF, 0xFE, 0, 0, ..] => new UTF32Encoding(
                bigEndian: false,
                byteOrderMark: true,
                throwOnInvalidCharacters: true
            ),
            [0xFF, 0xFE, ..] or [not 0, 0, ..] => new UnicodeEncoding(
                bigEndian: false,
                byteOrderMark: true,
                throwOnInvalidBytes: true
            ),
            [0xFE, 0xFF, ..] or [0, not 0, ..] => new UnicodeEncoding(
                bigEndian: true,
                byteOrderMark: true,
                throwOnInvalidBytes: true
            ),
            _ => new UTF8Encoding(false, throwOnInvalidBytes: true),
        };
        return encoding.GetString(bytes).TrimStart('\uFEFF');
    }

    public static List<Finding> InOrder(IEnumerable<Finding> findings) =>
        [.. findings.OrderBy(finding => finding.Place.Line).ThenBy(finding => finding.Place.Column)];

    /// <summary>Makes the paths of weights absolute. Reports missing files here, because servers can't see the user's files.</summary>
    /// <param name="findFolder">Returns the folder to which the path in a field is relative.</param>
    private static SweepSpec LocateWeights(SweepSpec spec, Func<string, string> findFolder, SpecReader reader)
    {
        spec = UploadFields.Replace(spec, (field, value) =>
            IsPath(field, value) ? Path.GetFullPath(UserPath.Expand(value), findFolder(field)) : value
        );
        foreach (
            var (field, file) in UploadFields
                .ValuesIn(spec)
                .Where(one => IsPath(one.Field, one.Value) && !File.Exists(one.Value))
        )
        {
            reader.AddError(
                reader.Places.GetValueOrDefault(field, new Place(1, 1)),
                field,
                $"there is no file {file}; give the path of a file that python -m divco.features has written, relative to the sweep file"
            );
        }

        return spec;

        static bool IsPath(string field, string value) =>
            !UploadFields.IsCode(field, value) && !UploadFields.IsUpload(value) && !value.Contains('\0');
    }

    private static void ReadEnvelope(YamlTree tree, SweepSpec spec, SpecReader reader)
    {
        if (tree is not YamlTree.Mapping root)
        {
            reader.AddError(
                tree.Place,
                "",
                $"expected a mapping, found {tree.Description}; known keys: {string.Join(", ", EnvelopeKeys)}"
            );
            reader.UnreadableFields.Add("name");
            return;
        }

        if (OtherTools.FindError(root) is { } foreign)
        {
            reader.AddError(root.Place, "", foreign);
            reader.UnreadableFields.Add("name");
            return;
        }

        reader.Places[""] = tree.Place;
        foreach (var (key, _) in root.Entries.Where(entry => !EnvelopeKeys.Contains(entry.Key.Text)))
        {
            reader.AddUnknownKey(key, "", EnvelopeKeys);
        }

        Exactly("apiVersion", ApiVersion);
        Exactly("kind", Kind);
        ReadName(root.Find("metadata"), root.Place, spec, reader);
        if (root.Find("spec") is { } body)
        {
            reader.Places[""] = body.Place;
            reader.Read(spec, body, "");
        }
        else
        {
            reader.AddError(
                root.Place,
                "spec",
                "is missing; it contains the sweep: parameters, limits, resources, trial, ..."
            );
        }

        void Exactly(string key, string only)
        {
            var value = root.Find(key);
            if (value is not YamlTree.Scalar scalar || scalar.Text != only)
            {
                reader.AddError(
                    value?.Place ?? root.Place,
                    key,
                    value is null ? $"is missing; write {key}: {only}" : $"expected {only}, found {value.Description}"
                );
            }
        }
    }

    private static void ReadName(YamlTree? metadata, Place root, SweepSpec spec, SpecReader reader)
    {
        if (metadata is not YamlTree.Mapping mapping)
        {
            reader.AddError(
                metadata?.Place ?? root,
                "metadata",
                "needs the name of the sweep: metadata: {name: my-sweep}"
            );
            reader.UnreadableFields.Add("name");
            return;
        }

        foreach (var (key, value) in mapping.Entries.Where(entry => entry.Key.Text != "name"))
        {
            switch (key.Text)
            {
                case "tags" or "note" when value.IsNull():
                    break;
                case "tags"
                    when value is YamlTree.Sequence tags
                        && tags.Items.All(tag => tag is YamlTree.Scalar && !tag.IsNull()):
                    spec.Tags.AddRange(tags.Items.Select(tag => ((YamlTree.Scalar)tag).Text));
                    reader.Places["metadata.tags"] = value.Place;
                    break;
                case "note" when value is YamlTree.Scalar note:
                    spec.Note = note.Text;
                    reader.Places["metadata.note"] = value.Place;
                    break;
                case "tags":
                    reader.AddError(
                        value.Place,
                        "metadata.tags",
                        "must be a list of strings, such as [photos, first-try]"
                    );
                    break;
                case "note":
                    reader.AddError(value.Place, "metadata.note", "must be a string");
                    break;
                default:
                    reader.AddUnknownKey(key, "metadata", MetadataKeys);
                    break;
            }
        }

        var name = mapping.Find("name");
        if (
            name is not null
            && YamlValue.Convert(SweepSpec.Descriptor.FindFieldByName("name"), name, out var needs) is string text
        )
        {
            spec.Name = text;
            reader.Places["name"] = name.Place;
            return;
        }

        reader.AddError(
            name?.Place ?? mapping.Place,
            "metadata.name",
            name is null ? "is missing; metadata: {name: my-sweep}" : $"{name.Description} is not a string"
        );
        reader.UnreadableFields.Add("name");
    }

    /// <summary>
    /// Finds the place of a violation in the file. If the file doesn't contain the field, uses the place of the nearest group around the field.
    /// </summary>
    public static Finding Locate(Violation violation, IReadOnlyDictionary<string, Place> places)
    {
        var field = violation.Field;
        Place place;
        while (!places.TryGetValue(field, out place) && field.Length > 0)
        {
            field = field[..Math.Max(0, field.LastIndexOfAny(['.', '[']))];
        }

        return new(
            place == default ? new Place(1, 1) : place,
            violation.Field == "name" ? "metadata.name" : violation.Field,
            violation.Description
        );
    }

    private static bool Overlaps(string a, string b) => a.Length > 0 && (IsBelow(a, b) || IsBelow(b, a));

    private static bool IsBelow(string field, string group) =>
        field.StartsWith(group, StringComparison.Ordinal)
        && (field.Length == group.Length || field[group.Length] is '.' or '[');

    /// <summary>Suggests a file with a similar name in the same folder. Empty if no file has a similar name.</summary>
    private static string SuggestSimilarFile(string path)
    {
        var folder = Path.GetDirectoryName(Path.GetFullPath(path));
        var files = Directory.Exists(folder) ? Directory.EnumerateFiles(folder, "*.y*ml").Take(1000) : [];
        return NearestKey.Suggest(Path.GetFileName(path), files.Select(file => new FileInfo(file).Name));
    }
}
