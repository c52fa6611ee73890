using System.Text.Json;

namespace DivCo.Deploy.Tests.Rendering;

/// <summary>kubectl as installed on this machine. The tests need version 1.27, the first one whose Kustomize supports components.</summary>
internal static class Kubectl
{
    private static readonly Version _oldest = new(1, 27);
    private static readonly Lazy<Task<string?>> _skipReason = new(FindSkipReason);

    public static async Task SkipIfMissing() => Tool.SkipIfMissing(await _skipReason.Value);

    public static Task<string> Kustomize(string folder) => Tool.Run("kubectl", ["kustomize", folder]);

    private static async Task<string?> FindSkipReason()
    {
        try
        {
            var version = JsonSerializer
                .Deserialize<JsonElement>(await Tool.Run("kubectl", ["version", "--client", "--output", "json"]))
                .GetProperty("clientVersion");
            var found = Version.Parse(version.GetProperty("gitVersion").GetString()!.TrimStart('v').Split('-', '+')[0]);
            return found >= _oldest ? null : $"kubectl is {found}; {_oldest} or newer is needed";
        }
        catch (InvalidOperationException e)
        {
            return $"kubectl cannot be used: {e.Message}";
        }
    }
}
