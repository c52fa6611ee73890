using System.Net;
using System.Net.Http.Headers;
using System.Text;

namespace DivCo.Cluster.Results;

/// <summary>The rules of MLflow's server and of its own client: see validation.py, request_utils.py and rest_utils.py in its folder utils.</summary>
internal static class MlflowRules
{
    /// <summary>Limits of one log-batch request.</summary>
    public const int MaxMetrics = 1000,
        MaxParameters = 100;

    private const int MaxKeyLength = 250,
        MaxValueLength = 6000;

    /// <summary>Returns the name of a metric or a parameter as MLflow allows it: a normal relative path of letters, digits and a few signs.</summary>
    public static string ToKey(string name)
    {
        var letters = string.Concat(name.Select(letter => IsAllowed(letter) ? letter : '_'));
        var parts = letters.Split('/').Select(part => part.Trim('.') == "" ? "_" : part);
        var path = string.Join('/', parts);
        var key = path.StartsWith("..", StringComparison.Ordinal) ? $"_{path}" : path;
        return key.Length <= MaxKeyLength ? key : $"{key[..(MaxKeyLength - 1)]}_";

        static bool IsAllowed(char letter) => char.IsLetterOrDigit(letter) || letter is '_' or '-' or '.' or ' ' or '/';
    }

    public static string ToValue(string text) => text[..Math.Min(text.Length, MaxValueLength)];

    /// <summary>Returns true if MLflow's own client would repeat a request after this status.</summary>
    public static bool IsTransient(HttpStatusCode status) => (int)status is 408 or 429 or 500 or 502 or 503 or 504;

    /// <summary>Returns true if MLflow has refused the content of a request, so that repeating it is useless, but other requests may work.</summary>
    public static bool IsRefusal(HttpRequestException error) =>
        error.StatusCode is { } status
        && !IsTransient(status)
        && status is not (HttpStatusCode.Unauthorized or HttpStatusCode.Forbidden);

    /// <summary>Returns the credentials in the address, or else those in MLflow's environment variables. Null if there are none.</summary>
    /// <param name="variable">Returns the value of an environment variable.</param>
    public static AuthenticationHeaderValue? FindCredentials(Uri? address, Func<string, string?> variable)
    {
        if (address is { UserInfo: { Length: > 0 } user })
        {
            return CreateBasic(Uri.UnescapeDataString(user.Contains(':') ? user : $"{user}:"));
        }

        if (variable("MLFLOW_TRACKING_TOKEN") is { Length: > 0 } token)
        {
            return new("Bearer", token);
        }

        return variable("MLFLOW_TRACKING_USERNAME") is { Length: > 0 } name
            ? CreateBasic($"{name}:{variable("MLFLOW_TRACKING_PASSWORD")}")
            : null;
    }

    private static AuthenticationHeaderValue CreateBasic(string userAndPassword) =>
        new("Basic", Convert.ToBase64String(Encoding.UTF8.GetBytes(userAndPassword)));
}
