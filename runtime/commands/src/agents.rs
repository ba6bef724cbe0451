//! Finds the address of an agent.

use crate::credentials;
use serde_json::Value;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;
use tepui_core::ids::AgentId;
use tepui_process::http::client;
use tepui_process::net::find::Masters;

/// How long to wait for an agent's response at each of its possible addresses.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);

/// Queries the masters for the `host:port` of an agent.
///
/// # Errors
/// If no master has the agent's address, or the agent does not respond there.
pub(super) async fn find_agent(masters: &Masters, agent_id: &AgentId) -> Result<String, String> {
    let mut error = String::from("no master to query");
    let masters = crate::answering::ordered(masters).await;
    for master in masters.addresses() {
        let target = masters.target(master.clone());
        let answer = match target.find().await {
            Ok(address) => {
                credentials::admit_plain_agents(&address).await;
                client::get(&address, "/slaves")
                    .await
                    .map_err(|error| error.to_string())
            }
            Err(why) => Err(why.to_string()),
        };
        match answer {
            Err(why) => error = why,
            Ok(answer) => {
                allowed(master, &answer)?;
                let found = serde_json::from_slice::<Value>(&answer.body)
                    .ok()
                    .and_then(|value| addresses_of(&value, agent_id));
                match found {
                    Some(addresses) => return reachable(&addresses, agent_id).await,
                    None if answer.status.is_success() => {
                        error = format!("{master} has no agent {agent_id}");
                    }
                    None => error = unexpected(master, &answer),
                }
            }
        }
    }
    Err(error)
}

/// Returns the agent's host name and IP address, each with the port. The name may not resolve
/// outside the agent's network.
fn addresses_of(slaves: &Value, agent_id: &AgentId) -> Option<Vec<String>> {
    let list = slaves.get("slaves")?.as_array()?;
    let agent = list.iter().find(|agent| agent["id"] == agent_id.as_str())?;
    let mut addresses = vec![format!("{}:{}", agent["hostname"].as_str()?, agent["port"])];
    // The pid has the form `slave(1)@10.0.0.7:5051`.
    let pid = agent["pid"].as_str().and_then(|pid| pid.split_once('@'));
    if let Some((ip, port)) = pid.and_then(|(_, address)| address.rsplit_once(':'))
        && let (Ok(ip), Ok(port)) = (ip.parse::<IpAddr>(), port.parse())
    {
        let address = SocketAddr::new(ip, port).to_string();
        if !addresses.contains(&address) {
            addresses.push(address);
        }
    }
    Some(addresses)
}

/// The only field read from an agent's state. Parsing the whole response into a tree could take
/// many times its size.
#[derive(serde::Deserialize)]
struct AgentState {
    id: String,
}

/// Returns the first address at which this agent responds. Checks the agent's id, because another
/// agent may have the same host name, such as `localhost`.
async fn reachable(addresses: &[String], agent_id: &AgentId) -> Result<String, String> {
    let mut errors = Vec::new();
    for address in addresses {
        let answer = client::Expect::Agent.get(address, "/state");
        match tokio::time::timeout(ANSWER_TIMEOUT, answer).await {
            Ok(Ok(answer)) => {
                allowed(address, &answer)?;
                let state = serde_json::from_slice::<AgentState>(&answer.body);
                match state {
                    Ok(state) if state.id == agent_id.as_str() => return Ok(address.clone()),
                    _ if answer.status.is_success() => {
                        errors.push(format!("{address} is not {agent_id}"));
                    }
                    _ => errors.push(unexpected(address, &answer)),
                }
            }
            Ok(Err(error)) => errors.push(error.to_string()),
            Err(_) => errors.push(format!("{address} does not answer")),
        }
    }
    Err(errors.join("; "))
}

fn unexpected(address: &str, answer: &client::Answer) -> String {
    format!("{address} returned {}: {}", answer.status, answer.excerpt())
}

/// Returns an error if `answer` shows that the server rejected the caller's credentials or
/// permissions. Trying another server is then pointless, because it would reject them too.
pub(super) fn allowed(address: &str, answer: &client::Answer) -> Result<(), String> {
    let refusal = credentials::refusal(address, answer.status.as_u16(), &answer.body);
    refusal.map_or(Ok(()), |refusal| Err(refusal.message))
}

/// Why no master returned a page.
#[derive(Debug, thiserror::Error)]
pub enum PageError {
    /// A master rejected the caller's credentials or permissions.
    #[error("{0}")]
    Refused(String),
    /// Every master failed. Holds the reason for each.
    #[error("{}", .0.join("; "))]
    Unavailable(Vec<String>),
}

/// Requests a page from each master in turn, until one returns it.
///
/// # Errors
/// If a master refuses the caller, or none returns the page.
pub async fn leader_page(masters: &Masters, path: &str) -> Result<Vec<u8>, PageError> {
    let mut failures = Vec::new();
    let masters = crate::answering::ordered(masters).await;
    for address in masters.addresses() {
        let answer = match masters.target(address.clone()).find().await {
            Ok(found) => client::get(&found, path)
                .await
                .map_err(|error| error.to_string()),
            Err(error) => Err(error.to_string()),
        };
        match answer {
            Ok(answer) if answer.status.is_success() => return Ok(answer.body.to_vec()),
            Ok(answer) if answer.status == 503 => {
                let asked = masters.called().unwrap_or_else(|| address.clone());
                failures.push(crate::absence_at(&asked).await);
            }
            Ok(answer) => {
                allowed(address, &answer).map_err(PageError::Refused)?;
                failures.push(format!("{address} returned {} for {path}", answer.status));
            }
            Err(error) => failures.push(error),
        }
    }
    Err(PageError::Unavailable(failures))
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    /// Answers every request as the agent `id` would.
    async fn agent(id: &'static str, address: &str) -> u16 {
        let listener = tokio::net::TcpListener::bind(address).await.unwrap();
        let port = listener.local_addr().unwrap().port();
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                let mut request = [0; 4096];
                let _ = stream.read(&mut request).await;
                let body = format!("{{\"id\":\"{id}\"}}");
                let length = body.len();
                let head = format!("HTTP/1.1 200 OK\r\nContent-Length: {length}\r\n\r\n");
                let _ = stream.write_all((head + &body).as_bytes()).await;
            }
        });
        port
    }

    #[tokio::test]
    async fn an_agent_is_reached_by_its_ip_address_if_its_name_leads_nowhere_or_to_another_one() {
        let port = agent("S1", "127.0.0.2:0").await;
        agent("S2", &format!("127.0.0.1:{port}")).await;
        let id = AgentId::new("S1").unwrap();
        for hostname in ["node7.invalid", "127.0.0.1"] {
            let slaves = serde_json::json!({"slaves": [{
                "id": "S1",
                "hostname": hostname,
                "port": port,
                "pid": format!("slave(1)@127.0.0.2:{port}"),
            }]});
            let addresses = addresses_of(&slaves, &id).unwrap();
            let address = format!("127.0.0.2:{port}");
            assert_eq!(addresses, [format!("{hostname}:{port}"), address.clone()]);
            assert_eq!(reachable(&addresses, &id).await, Ok(address));
        }
    }
}
