using DivCo.Api.V1;
using DivCo.Formats;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Sweeps.Settings;

/// <summary>A part of a sweep that decides what it runs: a bundle, an argument of its step, a stored file, or the state in a checkpoint.</summary>
/// <param name="Title">Its name in a message.</param>
/// <param name="Content">The text that <see cref="Trust"/> remembers. For a bundle, its hash. Null for code that only has a name, which is never trusted.</param>
public sealed record CodeInput(string Title, string? Content)
{
    /// <summary>The signature of the content's writer. Null if it has none.</summary>
    public Seal? Seal { get; init; }

    /// <summary>The working folder of this process, which stands in for a project that has moved.</summary>
    public static CodeInput WorkingFolder =>
        new("the project has moved, and your working folder", $"folder {Environment.CurrentDirectory}");

    /// <summary>Returns the input that stands for all states with the seal of a signer.</summary>
    public static CodeInput ForSigner(string signer) => new("a signer", $"signer {signer}");

    /// <summary>Lists the code, the arguments and the Python of a spec, both fixed and searched. All other settings only reach divco's own code, or are numbers.</summary>
    public static IEnumerable<CodeInput> List(SweepSpec spec)
    {
        var code =
            from one in UploadFields.ListCode(spec)
            let sha256 = UploadFields.IsUpload(one.Value) ? UploadFields.HashOf(one.Value) : null
            select new CodeInput($"{one.Field} ({UploadName.Split(one.Value).Name})", sha256);
        return code.Concat(ListValues(spec));
    }

    /// <summary>Like <see cref="List"/>, but without the bundles.</summary>
    public static IEnumerable<CodeInput> ListValues(SweepSpec spec)
    {
        var arguments = ListArguments(spec).Select(one => ForArgument(one.Path, one.Value));
        return spec.Resources is { HasPython: true, Python: var python }
            ? arguments.Append(ForArgument(ClusterFields.Python, Value.ForString(python)))
            : arguments;
    }

    /// <summary>Returns a spec that has only the parameters of one trial.</summary>
    public static SweepSpec ToSpec(IEnumerable<KeyValuePair<string, Value>> parameters)
    {
        var spec = new SweepSpec();
        foreach (var (path, value) in parameters)
        {
            spec.Parameters[path] = new() { Values = { value } };
        }

        return spec;
    }

    /// <summary>Lists the values that a spec gives its step, with paths such as <c>arguments.width</c>. The number 0 stands for a range.</summary>
    public static IEnumerable<(string Path, Value Value)> ListArguments(SweepSpec spec)
    {
        var given = from one in spec.Trial?.Arguments ?? [] select ($"{ArgumentValue.Group}.{one.Key}", one.Value);
        var searched =
            from search in spec.Parameters
            where ArgumentValue.IsAt(search.Key)
            from value in search.Value.Values.DefaultIfEmpty(Value.ForNumber(0))
            select (search.Key, value);
        return given.Concat(searched);
    }

    /// <summary>Treats all numbers alike, because the search chooses them, and they can't name anything.</summary>
    public static CodeInput ForArgument(string path, Value value)
    {
        var text = ArgumentValue.ToNumber(value) is null ? YamlText.Canonicalize(ArgumentValue.Format(value)) : "0";
        return new($"the value of {path}", $"{Value.ForString(path)} {text}");
    }
}
