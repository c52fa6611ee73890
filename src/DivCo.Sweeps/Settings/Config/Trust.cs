using System.Security.Cryptography;
using System.Text;
using DivCo.Formats;

namespace DivCo.Sweeps.Settings;

/// <summary>
/// The <see cref="CodeInput"/>s that may run: those that a user has given or allowed, and the files that their steps have read. Each is an empty
/// file that's named after a hash of its content. A checkpoint's state has a <see cref="Seal"/> instead, whose signer has such a file.
/// So a sweep stays trusted wherever it goes, until somebody changes it.
/// </summary>
public sealed record Trust
{
    private static readonly CodeInput _foldersOfServers = new("the folders of the servers", "folders of servers");

    private Trust() { }

    /// <summary>The folder with the bundles that this user has packed or allowed.</summary>
    public static string UserFolder =>
        Environment.GetEnvironmentVariable("DIVCO_TRUSTED_CODE") is { Length: > 0 } chosen
            ? Path.GetFullPath(chosen)
            : Path.Combine(PrivateFolder.UserData, "trusted-code");

    public static Trust User { get; } = new();

    /// <summary>The public key in the seals of this process. All servers of a cluster have the same, unless they belong to a run.</summary>
    public string Signer => Seal.Create(SigningSecret, text: "").Signer;

    private static Marks UserMarks => new(Path.Combine(UserFolder, "trusted"), Secret: "");

    private string SigningSecret { get; init; } = RandomNumberGenerator.GetHexString(64);

    private Marks? ClusterMarks { get; init; }

    private bool AddsForUser { get; init; } = true;

    /// <summary>Returns the trust of a server: that of its user, and what its cluster has admitted.</summary>
    /// <param name="secret">A text that the cluster's servers share, and that copied results can't bring along.</param>
    /// <param name="addsForUser">False if others can submit sweeps, which the server's user must not trust.</param>
    public static Trust ForCluster(ResultsLayout results, string secret, bool addsForUser) =>
        new()
        {
            ClusterMarks = new(results.GetUpload("trusted"), secret),
            AddsForUser = addsForUser,
            SigningSecret = addsForUser ? User.SigningSecret : secret, // a killed job leaves its secret in the results
        };

    public static string GetBundlePath(string sha256) => Path.Combine(UserFolder, $"{sha256}.zip");

    /// <summary>Returns why the first untrusted input must not run. Null if all are trusted.</summary>
    public string? FindRefusal(IEnumerable<CodeInput> inputs) =>
        inputs.Distinct().FirstOrDefault(input => !Has(input)) is { } untrusted
            ? $"{Violation.Shorten(untrusted.Title)} isn't known to be yours, and could run any code; "
                + "if you trust all who had this sweep, open or resume it with --trust-code (in Python: trust_code=True)"
            : null;

    /// <summary>Returns why a moved project must not use the working folder. Null if it may.</summary>
    /// <remarks>The servers of a cluster that has taken a sweep work in folders that their operator has chosen.</remarks>
    public string? FindFolderRefusal() =>
        !AddsForUser && Has(_foldersOfServers) ? null : FindRefusal([CodeInput.WorkingFolder]);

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
    public void Admit(IEnumerable<CodeInput> inputs)
    {
        // A sweep without code must leave no marks.
        if (inputs.ToList() is [_, ..] listed)
        {
            ClusterMarks?.Add([.. listed, _foldersOfServers]);
        }
    }

    /// <summary>Signs a state that this process has trained. From now on, its user and its cluster trust all that it signs.</summary>
    public Seal Sign(CodeInput state)
    {
        var seal = Seal.Create(SigningSecret, state.Content!);
        ClusterMarks?.TryAdd(CodeInput.ForSigner(seal.Signer));
        TryAddForUser(CodeInput.ForSigner(seal.Signer));
        return seal;
    }

    /// <summary>Trusts an input unless the user's folder can't be written. That must not cost trained work, and --trust-code makes up for it.</summary>
    public static void TryAddForUser(CodeInput input) => UserMarks.TryAdd(input);

    private bool Has(CodeInput input) =>
        input.Content is { } content && (Has(content) || (input.Seal is { } seal && Has(seal) && seal.Covers(content)));

    private bool Has(Seal seal) => Has(CodeInput.ForSigner(seal.Signer).Content!) || seal.Signer == Signer;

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

        public void TryAdd(CodeInput input)
        {
            try
            {
                Add([input]);
            }
            catch (Exception e) when (e is IOException or UnauthorizedAccessException) { }
        }

        private string GetPath(string content)
        {
            var hash = HMACSHA256.HashData(Encoding.UTF8.GetBytes(Secret), Encoding.UTF8.GetBytes(content));
            return Path.Combine(Folder, Convert.ToHexStringLower(hash));
        }
    }
}
