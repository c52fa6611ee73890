using System;
using System.IO;
using System.Text;
using Microsoft.Build.Framework;
using Microsoft.Build.Utilities;

/// <summary>
/// Build task that patches a copy of TorchSharp's native library, so that it runs with libstdc++ of GCC 11 or newer (see Directory.Build.targets).
/// </summary>
public class PortTorchSharpNative : Task
{
    // Latin-1 maps each byte to one character, so the library can be searched like a text.
    private static readonly Encoding Bytes = Encoding.GetEncoding("iso-8859-1");

    [Required]
    public string Source { get; set; }

    [Required]
    public string Destination { get; set; }

    public override bool Execute()
    {
        string image = Bytes.GetString(File.ReadAllBytes(Source));

        // GCC 13 added this function. Older versions have the constructor std::ios_base::Init::Init() instead. Both make sure that std::cout and
        // the other standard streams are initialised. The patched library calls the constructor without an object, which it never uses.
        image = ReplaceName(image, "_ZSt21ios_base_library_initv", "_ZNSt8ios_base4InitC1Ev");
        image = ReplaceVersion(image, "GLIBCXX_3.4.32", "GLIBCXX_3.4");

        // GCC 12 added a second version of std::condition_variable::wait. It only differs if pthread_cancel ends the waiting thread.
        image = ReplaceVersion(image, "GLIBCXX_3.4.30", "GLIBCXX_3.4.11");
        if (Log.HasLoggedErrors)
        {
            return false;
        }

        Directory.CreateDirectory(Path.GetDirectoryName(Destination));
        if (!File.Exists(Destination) || Bytes.GetString(File.ReadAllBytes(Destination)) != image)
        {
            // Don't overwrite the existing file. It may be a hard link to a file in another output folder, which would change too.
            File.Delete(Destination);
            File.WriteAllBytes(Destination, Bytes.GetBytes(image));
        }

        return true;
    }

    /// <summary>Replaces an entry in the library's table of required versions, which has the name and the hash of each.</summary>
    private string ReplaceVersion(string image, string version, string older) =>
        Replace(ReplaceName(image, version, older), Hash(version), Hash(older), "the hash of " + version);

    private string ReplaceName(string image, string name, string shorter) =>
        Replace(image, "\0" + name + "\0", "\0" + shorter.PadRight(name.Length + 1, '\0'), name);

    private string Replace(string image, string bytes, string replacement, string description)
    {
        int first = image.IndexOf(bytes, StringComparison.Ordinal);
        if (first < 0 || first != image.LastIndexOf(bytes, StringComparison.Ordinal))
        {
            Log.LogError(
                "{0} doesn't contain {1} exactly once. Adapt .build/PortTorchSharpNative.cs to this version of TorchSharp.",
                Source,
                description
            );
        }

        return image.Replace(bytes, replacement);
    }

    /// <summary>Returns the ELF hash of a name, as four little-endian bytes.</summary>
    private static string Hash(string name)
    {
        uint hash = 0;
        foreach (char letter in name)
        {
            hash = (hash << 4) + letter;
            hash = (hash ^ ((hash >> 24) & 0xf0)) & 0x0fffffff;
        }

        return Bytes.GetString(BitConverter.GetBytes(hash));
    }
}
