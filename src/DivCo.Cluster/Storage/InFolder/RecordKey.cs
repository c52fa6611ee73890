using System.Security.Cryptography;
using System.Text;

namespace DivCo.Cluster.Storage;

/// <summary>A record's name: the table and the key in that table. The key can contain user input, because the ids of grains do.</summary>
internal readonly record struct RecordKey(string Table, string Key)
{
    private const int MaxNameLength = 200;

    /// <summary>The record's folder relative to the store's root. No key can escape the root, and no two keys share a folder.</summary>
    public string RelativePath => Path.Combine(Table, ToFileName(Key));

    public override string ToString() => $"{Table}/{Key}";

    /// <summary>
    /// Converts a key to a safe file name. Letters, digits, '-' and '_' stay. Every other UTF-8 byte becomes %XX, including dots and slashes.
    /// Long names end in a hash.
    /// </summary>
    public static string ToFileName(string key)
    {
        var name = Uri.EscapeDataString(key).Replace(".", "%2E").Replace("~", "%7E");

        // '+' appears in shortened names only, so they never collide with full names.
        return name.Length switch
        {
            0 => "+",
            <= MaxNameLength => name,
            _ =>
                $"{name[..(MaxNameLength - 65)]}+{Convert.ToHexStringLower(SHA256.HashData(Encoding.UTF8.GetBytes(key)))}",
        };
    }
}
