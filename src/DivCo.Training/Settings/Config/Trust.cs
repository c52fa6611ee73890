using System.Security.Cryptography;
using System.Text;
using DivCo.Protocol;

namespace DivCo.Training.Settings;

/// <summary>
/// The <see cref="CodeInput"/>s that may run: those that a user has given or allowed, and the files that their steps have read. Each is an empty
/// file that's named after a hash of its content. So a sweep stays trusted wherever it goes, until somebody changes it.
/// </summary>
public sealed record Trust
{
    private Trust() { }

    /// <summary>The folder with the bundles that this user has packed or allowed.</summary>
    public static string UserFolder =>
        Environment.GetEnvironmentVariable("DIVCO_STEPS") is { Length: > 0 } chosen
            ? Path.GetFullPath(chosen)
            : Path.Combine(PrivateFolder.UserData, "steps");

    public static Trust User { get; } = new();

    private static Marks UserMarks => new(Path.Combine(UserFolder, "trusted"), Secret: "");

    private Marks? ClusterMarks { get; init; }

    private bool AddsForUser { get; init; } = true;

    /// <summary>Returns the trust of a server: that of its user, and what its cluster has admitted.</summary>
    /// <param name="secret">A text that the cluster's servers share, and that copied results can't bring along.</param>
    /// <param name="addsForUser">False if others can submit sweeps, which the server's user must not trust.</param>
    public static Trust ForCluster(ResultsLayout results, string secret, bool addsForUser) =>
        new() { ClusterMarks = new(results.GetUpload("trusted"), secret), AddsForUser = addsForUser };

    public static string GetBundlePath(string sha256) => Path.Combine(UserFolder, $"{sha256}.zip");

    /// <summary>Returns why the first untrusted input must not run. Null if all are trusted.</summary>
    public string? FindRefusal(IEnumerable<CodeInput> inputs) =>
        inputs.Distinct().FirstOrDefault(input => input.Content is null || !Has(input.Content)) is { } untrusted
            ? $"{Violation.Shorten(HiddenCharacters.Reveal(untrusted.Title))} isn't known to be yours, and could run any code; "
                + "if you trust all who had this sweep, open or resume it with --trust-code (in Python: trust_code=True)"
            : null;

    /// <summary>Trusts inputs from now on. Only a user's explicit wish may bring those of a stored sweep here.</summary>
    /// <exception cref="IOException">The file system reported an error.</exception>
    public void Add(IEnumerable<CodeInput> inputs)
    {
        var distinct = inputs.Distinct().ToList();
        Admit(distinct);
        if (AddsForUser)
        {
            UserMarks.Add(distinct);
        }
    }

    /// <summary>Like <see cref="Add"/>, but only for the cluster's servers.</summary>
    public void Admit(IEnumerable<CodeInput> inputs) => ClusterMarks?.Add(inputs);

    private bool Has(string content) =>
        (UploadName.IsHash(content) && File.Exists(GetBundlePath(content)))
        || UserMarks.Has(content)
        || ClusterMarks?.Has(content) == true;

    private sealed record Marks(string Folder, string Secret)
    {
        public bool Has(string content) => File.Exists(GetPath(content));

        public void Add(IEnumerable<CodeInput> inputs)
        {
            foreach (var content in inputs.Select(input => input.Content).OfType<string>().Where(one => !Has(one)))
            {
                Directory.CreateDirectory(Folder, AtomicFile.Private | UnixFileMode.UserExecute);
                AtomicFile.Write(GetPath(content), "");
            }
        }

        private string GetPath(string content)
        {
            var hash = HMACSHA256.HashData(Encoding.UTF8.GetBytes(Secret), Encoding.UTF8.GetBytes(content));
            return Path.Combine(Folder, Convert.ToHexStringLower(hash));
        }
    }
}
