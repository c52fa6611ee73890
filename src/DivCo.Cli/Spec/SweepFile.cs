using System.Text;
using DivCo.Api.V1;
using DivCo.Cli.Output;
using DivCo.Formats;
using DivCo.Loops;
using DivCo.Sweeps.Settings;

namespace DivCo.Cli.Spec;

/// <summary>A sweep file: an envelope (apiVersion, kind, metadata.name) around the fields of <see cref="SweepSpec"/>.</summary>
/// <param name="Resolved">Use it only if the file has no errors.</param>
internal sealed record SweepFile(
    string Path,
    ResolvedSpec Resolved,
    IReadOnlyList<Finding> Errors,
    IReadOnlyList<Finding> Warnings
)
{
    /// <summary>The spec as written, without defaults.</summary>
    public SweepSpec Spec => Resolved.Given;

    /// <summary>Line and column of each field. The keys are paths such as <c>trial.tau</c>.</summary>
    public IReadOnlyDictionary<string, Place> Places { get; init; } = new Dictionary<string, Place>();

    /// <summary>The fields of the trial whose values divco chose, by path, such as <c>optimizer.lr</c>.</summary>
    public IReadOnlyDictionary<string, string> Suggestions { get; init; } = new Dictionary<string, string>();

    /// <summary>Lines that say how the sweep's step is trained. Empty until a child has opened it.</summary>
    public IReadOnlyList<string> StepSummary { get; init; } = [];

    /// <summary>True if a check has seen that the loop has a validation.</summary>
    public bool Validates { get; init; }

    /// <summary>The errors that only keep a new sweep from starting. A sweep that exists goes on despite them.</summary>
    public IReadOnlyList<Violation> Refusals { get; init; } = [];

    /// <summary>The facts by which the sweep's steps are compared with those of an earlier call. Null for a built-in task, and before the check.</summary>
    public StepObservations? Observations { get; init; }

    /// <summary>The searched arguments of the step that the user has named without <c>arguments</c>.</summary>
    public IReadOnlyList<string> BareNames { get; init; } = [];

    internal const string ApiVersion = "divco/v1";
    internal const string Kind = "Sweep";

    internal static IReadOnlyList<string> EnvelopeKeys { get; } = ["apiVersion", "kind", "metadata", "spec"];

    /// <summary>The fields of the spec that a file has below <c>metadata</c>.</summary>
    internal static IReadOnlyList<string> MetadataKeys { get; } = ["name", "tags", "note"];

    /// <summary>Reads and checks the file, and finds all errors at once. If the file isn't text, reports a single error, in line 1.</summary>
    /// <exception cref="CommandException">The file doesn't exist or can't be read.</exception>
    public static SweepFile Read(string path) => ReadDraft(path).Resolve();

    /// <summary>Reads the file without checking its fields.</summary>
    /// <inheritdoc cref="Read"/>
    public static SweepDraft ReadDraft(string path)
    {
        if (path.EndsWith(".py", StringComparison.Ordinal))
        {
            return Unreadable(
                path,
                $"is Python, not a sweep file; if it calls divco.run, start it with python, or name its class in a sweep file: module: {path}:CLASS"
            );
        }

        try
        {
            using var stream = new FileStream(path, FileMode.Open, FileAccess.Read);
            var bytes = new byte[YamlReader.MaxBytes + 1];
            var length = stream.ReadAtLeast(bytes, bytes.Length, throwOnEndOfStream: false);

            return length > YamlReader.MaxBytes
                ? Unreadable(path, $"is larger than {YamlReader.MaxBytes} bytes")
                : SweepDraft.Parse(path, Decode(bytes.AsSpan(0, length)));
        }
        catch (DecoderFallbackException)
        {
            return Unreadable(path, "is not UTF-8; save it with that encoding");
        }
        catch (Exception error) when (error is FileNotFoundException or DirectoryNotFoundException)
        {
            throw new CommandException(
                ExitCode.NotFound,
                $"there is no file '{Violation.Shorten(path)}'{SuggestSimilarFile(path)}"
            );
        }
        catch (Exception error) when (error is IOException or UnauthorizedAccessException)
        {
            throw new CommandException(
                ExitCode.NotFound,
                $"'{Violation.Shorten(path)}' cannot be read: {(Directory.Exists(path) ? $"it is a folder; to write a sweep file for its images, run: divco init {ShellText.Quote(path)}" : error.Message)}"
            );
        }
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

    public static SweepFile Parse(string path, string text) => SweepDraft.Parse(path, text).Resolve();

    /// <summary>Checks the content of a sweep file.</summary>
    /// <param name="found">The errors that are already known.</param>
    /// <param name="packedSteps">The values that replace those that name code.</param>
    /// <param name="isStored">True if divco has written the file, so that it may have <see cref="SpecNotes"/>.</param>
    public static SweepFile Create(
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
        return new(path, resolved, InOrder(errors), [.. warnings]) { Places = reader.Places };

        bool IsOfUser(string field) => !isStored || reader.Places.GetValueOrDefault(field).Kind != PlaceKind.File;

        string FindFolder(string field) =>
            reader.Places.GetValueOrDefault(field).Kind == PlaceKind.File
                ? System.IO.Path.GetDirectoryName(System.IO.Path.GetFullPath(path))!
                : Environment.CurrentDirectory;
    }

    /// <summary>Returns an error for each key of a sweep file's content that names no field.</summary>
    public static List<Finding> FindUnknownKeys(YamlTree tree)
    {
        var reader = new SpecReader([]);
        ReadEnvelope(tree, new SweepSpec(), reader);
        return reader.UnknownKeys;
    }

    /// <summary>True if the images can be checked: the file has no errors, or only errors about its code or its weights.</summary>
    public bool HasUsableDataset =>
        Errors.All(error => UploadFields.Contains(error.Field))
        && Spec.Parameters.Where(search => UploadFields.Contains($"parameters.{search.Key}"))
            .SelectMany(search => search.Value.Values)
            .All(value => value.HasStringValue);

    /// <summary>Returns a copy with an error for each image folder that this machine doesn't have.</summary>
    /// <param name="advice">Advice to add to the messages, with a leading semicolon.</param>
    public SweepFile RequireFolders(string advice = "") =>
        With(
            DatasetPaths
                .FindMissing(Spec)
                .Select(missing => missing with { Description = missing.Description + advice }),
            []
        );

    /// <summary>Returns a copy with a changed spec, and with the defaults of that one. Doesn't check it.</summary>
    public SweepFile WithSpec(SweepSpec changed) => this with { Resolved = ResolvedSpec.Of(changed) };

    /// <summary>Returns a copy that also contains the errors and warnings of a later check.</summary>
    public SweepFile With(IEnumerable<Violation> errors, IEnumerable<Violation> warnings) =>
        this with
        {
            Errors = InOrder(Errors.Concat(errors.Select(error => Locate(error, Places)))),
            Warnings = [.. Warnings, .. warnings.Select(warning => Locate(warning, Places))],
        };

    /// <inheritdoc cref="Locate(Violation, IReadOnlyDictionary{string, Place})"/>
    public Finding Locate(Violation violation) => Locate(violation, Places);

    /// <summary>Returns the message of a finding. It calls a hyperparameter <c>lr</c> if its user did.</summary>
    public Message ToMessage(Finding finding, MessageKind kind)
    {
        const string Prefix = $"parameters.{ArgumentValue.Group}.";
        var isBare = BareNames.Any(name => finding.Field.StartsWith(Prefix + name, StringComparison.Ordinal));
        var field = isBare ? $"parameters.{finding.Field[Prefix.Length..]}" : finding.Field;
        return (finding with { Field = field }).ToMessage(Path, kind);
    }

    private static List<Finding> InOrder(IEnumerable<Finding> findings) =>
        [.. findings.OrderBy(finding => finding.Place.Line).ThenBy(finding => finding.Place.Column)];

    /// <summary>Makes the paths of weights absolute. Reports missing files here, because servers can't see the user's files.</summary>
    /// <param name="findFolder">Returns the folder to which the path in a field is relative.</param>
    private static SweepSpec LocateWeights(SweepSpec spec, Func<string, string> findFolder, SpecReader reader)
    {
        spec = UploadFields.Replace(spec, (field, value) =>
            IsPath(field, value) ? System.IO.Path.GetFullPath(UserPath.Expand(value), findFolder(field)) : value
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
    private static Finding Locate(Violation violation, IReadOnlyDictionary<string, Place> places)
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
        var folder = System.IO.Path.GetDirectoryName(System.IO.Path.GetFullPath(path));
        var files = Directory.Exists(folder) ? Directory.EnumerateFiles(folder, "*.y*ml").Take(1000) : [];
        return NearestKey.Suggest(System.IO.Path.GetFileName(path), files.Select(file => new FileInfo(file).Name));
    }

    private static SweepDraft Unreadable(string path, string reason) =>
        new(path, Given: null, [new Finding(new Place(1, 1), "", reason)]);
}
